//! Registers this node's name and addresses. In a new cluster, proposes the genesis entry instead.

use std::sync::Arc;

use environment::timeout;
use machine::{Body, Catalog, ClusterId, Commands, Genesis, Level, NodeId, RegisterNode, SubmitError};
use tracing::{info, warn};

use super::level_hold::SavedHold;
use crate::background::{LeaderGate, Proposer, StateWatch};
use crate::limits::{ANNOUNCE_RETRY, EXECUTOR_INTERVAL};
use crate::raft::Group;

/// The task that registers this node. It ends once the catalog contains the registration.
pub struct Registrar {
    pub watch: StateWatch,
    pub proposer: Proposer,
    pub gate: LeaderGate,
    pub group: Group,
    pub commands: Arc<dyn Commands>,
    pub cluster_id: ClusterId,
    pub saved_hold: SavedHold,
}

impl Registrar {
    pub async fn run(mut self, register: RegisterNode) {
        let node = self.proposer.node();
        let mut registration = Registration {
            register,
            follows: false,
            saved_hold: self.saved_hold,
        };
        loop {
            if self.gate.is_stale_leader() {
                // A registration computed from stale state could release a hold on the level, or propose a second
                // genesis entry.
                let replayed = self.watch.state.applied.until(|| !self.gate.is_stale_leader());
                timeout(&self.watch.environment, EXECUTOR_INTERVAL, replayed).await.ok();
                if self.watch.state.applied.is_closed() {
                    return;
                }
                continue;
            }
            let catalog = self.watch.catalog();
            let register = registration.as_of(&catalog, node);
            if is_registered(&catalog, node, &register) {
                // The local state may be stale after a restart. A different binary may have run on this node in the
                // meantime and changed the registration.
                if self.proposer.catch_up().await.is_ok() {
                    let catalog = self.watch.catalog();
                    if is_registered(&catalog, node, &registration.as_of(&catalog, node)) {
                        return;
                    }
                }
                if !self.watch.changed().await {
                    return;
                }
                continue;
            }
            match self.step(&catalog, &register).await {
                // Wait for the registration to be applied locally. Otherwise a lagging node would fill the log with
                // duplicate registrations.
                Ok(true) => {
                    let is_applied = || is_registered(&self.watch.catalog(), node, &register);
                    self.watch.until(ANNOUNCE_RETRY, is_applied).await;
                }
                Ok(false) => {}
                Err(error) => warn!(%error, "cannot register this node yet"),
            }
            if !self.watch.changed().await {
                return;
            }
        }
    }

    /// Proposes the genesis entry or the registration. Returns true if an entry was proposed.
    async fn step(&self, catalog: &Catalog, register: &RegisterNode) -> Result<bool, SubmitError> {
        if catalog.cluster.level == Level(0) {
            if !self.group.is_leader() {
                return Ok(false);
            }

            let founder = register.clone();
            let genesis = Body::Genesis(Genesis {
                cluster: self.cluster_id,
                level: register.level_max,
                founder,
            });
            self.commands.propose(genesis).await?;
            info!(cluster = self.cluster_id.name(), "created a new cluster");
            return Ok(true);
        }
        if self.group.leader().is_none() {
            return Ok(false);
        }
        let body = Body::RegisterNode(register.clone());
        self.proposer.propose(body).await.map(|_| true)
    }
}

/// The state from which a node's registration is computed.
struct Registration {
    register: RegisterNode,
    /// Whether this node has a hold on the level only because other nodes have one. It is released when theirs are.
    follows: bool,
    saved_hold: SavedHold,
}

impl Registration {
    /// Returns the registration for the given catalog. If other nodes have a hold on the level, a joining node also
    /// places one, because those nodes may still be downgraded. A node's own hold is preserved or restored.
    fn as_of(&mut self, catalog: &Catalog, node: NodeId) -> RegisterNode {
        let (own, others): (Vec<_>, Vec<_>) = catalog
            .cluster
            .nodes
            .iter()
            .filter(|(_, node)| node.holds().is_some())
            .partition(|(id, _)| **id == node);
        self.follows |= own.is_empty() && !others.is_empty();
        let holds = !others.is_empty() || !own.is_empty() && !self.follows || self.saved_hold.was_erased(catalog, node);
        let register = self.register.clone();
        if holds && register.level_max > catalog.cluster.level {
            register.holding(catalog.cluster.level)
        } else {
            register
        }
    }
}

fn is_registered(catalog: &Catalog, node: NodeId, register: &RegisterNode) -> bool {
    catalog.cluster.nodes.get(&node).is_some_and(|node| {
        node.nonce == register.nonce
            && node.name == register.name
            && node.peer_address == register.peer_address
            && node.http_address == register.http_address
            && node.level_max == register.level_max
            && node.binary == register.binary
    })
}

#[cfg(test)]
mod tests {
    use machine::Node;

    use super::*;

    const ME: NodeId = NodeId(1);

    fn register() -> RegisterNode {
        RegisterNode {
            nonce: 1,
            name: "a".into(),
            peer_address: String::new(),
            http_address: String::new(),
            level_max: Level(2),
            binary: "0.2.0".into(),
        }
    }

    /// Returns a catalog with this node and one other. The arguments specify which of them hold the level.
    fn catalog(own: bool, other: bool) -> Catalog {
        let node = |holds: bool| {
            let register = if holds {
                register().holding(Level(1))
            } else {
                register()
            };
            Node {
                nonce: 1,
                name: register.name,
                peer_address: register.peer_address,
                http_address: register.http_address,
                level_max: register.level_max,
                binary: register.binary,
            }
        };
        Catalog {
            cluster: machine::ClusterCatalog {
                level: Level(1),
                nodes: [(ME, node(own)), (NodeId(2), node(other))].into(),
                ..machine::ClusterCatalog::default()
            },
            ..Catalog::default()
        }
    }

    #[test]
    fn own_hold_persists_and_inherited_hold_ends() {
        let holds = |states: &[(bool, bool)]| {
            let mut registration = Registration {
                register: register(),
                follows: false,
                saved_hold: SavedHold::default(),
            };
            let states = states.iter().map(|(own, other)| catalog(*own, *other));
            let registers = states.map(|catalog| registration.as_of(&catalog, ME));
            registers.last().is_some_and(|last| last.level_max == Level(1))
        };
        assert!(!holds(&[(false, false)]));
        assert!(holds(&[(true, false)]), "its own hold is preserved");
        assert!(holds(&[(false, true)]), "it inherits the hold of another node");
        assert!(holds(&[(false, true), (true, true)]));
        assert!(
            !holds(&[(false, true), (true, false)]),
            "the others were released meanwhile"
        );
        assert!(!holds(&[(true, false), (false, false)]), "its own hold was released");
    }
}
