//! Marks a full rebuild that no operator has ordered, and the rebuild of a diverged node. The released metadata has no field for
//! those, so the mark is a prefix of the stored reason.

pub(super) const DIVERGED: &str = "divergence: ";
const AUTOMATIC: &str = "log damage: ";

/// Returns the reason to store for the automatic repair of `damage`.
pub(super) fn automatic_reason(damage: &str) -> String {
    format!("{AUTOMATIC}{damage}")
}

pub(super) fn is_automatic(reason: &str) -> bool {
    reason.starts_with(AUTOMATIC)
}
