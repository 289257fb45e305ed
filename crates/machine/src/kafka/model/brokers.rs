//! The replicated state of the brokers: the offline members, and the advertised addresses of named listeners.

use std::collections::{BTreeMap, BTreeSet};

use crate::{NodeId, record};

/// The advertised `HOST:PORT` of each of a node's additional Kafka listeners, by the listener's name.
pub type Listeners = BTreeMap<String, String>;

/// The replicated state of the brokers. It is empty below level 3.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Brokers {
    /// The members that do not respond to the leader.
    pub offline: BTreeSet<NodeId>,
    /// The members that have additional listeners.
    pub listeners: BTreeMap<NodeId, Listeners>,
}
record!(Brokers { offline, listeners });
