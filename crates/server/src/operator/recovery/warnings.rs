//! Warnings about the entries that a recovery or a restore loses.

use client::health::format::grouped;
use machine::{Feature, Level};

/// Describes the effects of losing the entries after `last`, other than the lost commands themselves.
pub fn lost_entries(last: u64) -> String {
    format!(
        "warning: token revocations and role changes after entry {} are undone, so revoked credentials may work again. Check \
         `seachange token list` and `seachange role list`, and repeat those changes.\n\
         warning: later indexes, change ids and stream offsets will be used again. Reset consumers that store their own offsets.",
        grouped(last)
    )
}

/// Returns a warning if a cluster at `level` can issue identifiers that clients already hold.
pub fn reused_ids(level: Level) -> Option<String> {
    let needed = Feature::UniqueIds.level();
    (level < needed).then(|| {
        format!(
            "warning: at level {level} the cluster can issue session ids, producer ids and ETags that clients already hold, and can \
             then acknowledge a command without applying it. Before clients reconnect, run `seachange level raise` until the level \
             is {needed}, or restart every client."
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_levels_warn_about_reuse() {
        let warns = [1, 2, 3].map(|level| reused_ids(Level(level)).is_some());
        assert_eq!(warns, [true, true, false]);
    }
}
