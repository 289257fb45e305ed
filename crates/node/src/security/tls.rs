//! Applies the cluster's TLS settings to this node's connections, and reports whether the node is ready for planned
//! settings.

use environment::{Environment, Instant};
use machine::{Body, ChangeId, Digest, NodeReady, Readiness, Security, Stage};
use tracing::warn;

use crate::background::{Proposer, StateWatch};
use crate::limits::SECURITY_REPORT_INTERVAL;

pub async fn run(mut watch: StateWatch, proposer: Proposer) {
    let mut last_report: Option<(ChangeId, Instant)> = None;
    let mut enforced = Security::default();
    // Apply the stored settings at startup, without waiting for the first entry to be applied.
    enforce(&watch.environment, &watch.catalog(), &mut enforced);
    while watch.changed().await {
        let catalog = watch.catalog();
        enforce(&watch.environment, &catalog, &mut enforced);
        let Some((id, change, securing)) = catalog.security_change() else {
            continue;
        };
        let is_required = matches!(change.stage, Stage::Preparing | Stage::Ready);
        let now = watch.now();
        // Rate-limit the reports, because readiness can change each time a client connects or disconnects.
        let is_early = last_report.is_some_and(|(last, at)| last == id && now - at < SECURITY_REPORT_INTERVAL);
        if !is_required || is_early {
            continue;
        }
        let obstacle = watch.environment.network.stands_against(&as_network(&securing.after));
        let readiness = match obstacle {
            None => Readiness::Ready {
                instrumented: Digest([0; 32]),
            },
            Some(reason) => Readiness::Failed { reason },
        };
        if change.readiness.get(&proposer.node()) == Some(&readiness) {
            continue;
        }
        last_report = Some((id, now));
        let report = NodeReady {
            node: proposer.node(),
            change: id,
            readiness,
        };
        if let Err(error) = proposer.propose(Body::NodeReady(report)).await {
            warn!(%error, "cannot report readiness for the TLS change yet");
        }
    }
}

/// Applies the cluster's settings to this node's connections. Warns once per change if the node cannot comply, as when a restored
/// cluster is started without a certificate.
pub(crate) fn enforce(environment: &Environment, catalog: &machine::Catalog, previous: &mut Security) {
    let security = &catalog.cluster.security;
    let (network, settings) = (&environment.network, as_network(security));
    network.secure(&environment::Security {
        revoked_keys: catalog.cluster.certificates.revoked.keys().map(|key| key.0).collect(),
        ..settings.clone()
    });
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
        ..environment::Security::default()
    }
}
