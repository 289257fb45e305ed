//! Marks a full rebuild that no operator has ordered, and the rebuilds of a diverged and of a lagging node. The released metadata
//! has no field for those, so the mark is a prefix of the stored reason.

pub(super) const DIVERGED: &str = "divergence: ";
const AUTOMATIC: &str = "log damage: ";
/// It begins with [`AUTOMATIC`], so that a released binary does not take the rebuild for an operator's order.
pub(super) const BEHIND: &str = "log damage: none, but behind the leader: ";

/// Returns the reason to store for the automatic repair of `damage`.
pub(super) fn automatic_reason(damage: &str) -> String {
    format!("{AUTOMATIC}{damage}")
}

pub(super) fn is_automatic(reason: &str) -> bool {
    reason.starts_with(AUTOMATIC)
}

/// Releases up to 0.4.0 store no mark, so their two reasons are recognized too.
pub(super) fn is_divergence(reason: &str) -> bool {
    reason.starts_with(DIVERGED)
        || reason.starts_with("this node's digest before entry")
        || reason.contains("but this node has already applied that entry")
}
