//! Applies the cluster's TLS settings to this node's connections, and reports whether the node is ready for planned
//! settings.

use environment::Moment;
use machine::{Body, ChangeId, Digest, Index, NodeReady, Readiness, Security, Stage};
use tracing::warn;

use super::Hands;
use crate::limits::SECURITY_SAID_AGAIN;

pub async fn run(hands: Hands) {
    let mut seen = Index::default();
    let mut said: Option<(ChangeId, Moment)> = None;
    let mut enforced = Security::default();
    // The stored settings must not wait for the first entry.
    enforce(&hands, &hands.published.catalog().cluster.security, &mut enforced);
    while hands.news(&mut seen).await {
        let catalog = hands.published.catalog();
        enforce(&hands, &catalog.cluster.security, &mut enforced);
        let Some((id, change, securing)) = catalog.securing() else {
            continue;
        };
        let is_asked = matches!(change.stage, Stage::Preparing | Stage::Ready);
        let now = hands.environment.clock.now();
        // Rate-limit the reports, because readiness can change each time a client connects or disconnects.
        let is_early = said.is_some_and(|(last, at)| last == id && now - at < SECURITY_SAID_AGAIN);
        if !is_asked || is_early {
            continue;
        }
        let against = hands.environment.network.stands_against(&as_network(&securing.after));
        let readiness = match against {
            None => Readiness::Ready {
                instrumented: Digest([0; 32]),
            },
            Some(reason) => Readiness::Failed { reason },
        };
        if change.readiness.get(&hands.node) == Some(&readiness) {
            continue;
        }
        said = Some((id, now));
        let report = NodeReady {
            node: hands.node,
            change: id,
            readiness,
        };
        if let Err(error) = hands.leader.propose(&*hands.cluster, Body::NodeReady(report)).await {
            warn!(%error, "cannot report readiness for the TLS change yet");
        }
    }
}

/// Applies the cluster's settings to this node's connections. Warns once per change if the node cannot comply, as when a restored
/// cluster is started without a certificate.
fn enforce(hands: &Hands, security: &Security, previous: &mut Security) {
    let (network, settings) = (&hands.environment.network, as_network(security));
    network.secure(&settings);
    if security != previous {
        previous.clone_from(security);
        if let Some(reason) = network.stands_against(&settings) {
            warn!(reason, "this node does not comply with the cluster's TLS settings");
        }
    }
}

fn as_network(security: &Security) -> environment::Security {
    environment::Security {
        only_secured: security.tls_only,
        trusted: security.trusted.values().map(|der| der.to_vec()).collect(),
        distrusted: security.distrusted.iter().map(|digest| digest.0).collect(),
    }
}
