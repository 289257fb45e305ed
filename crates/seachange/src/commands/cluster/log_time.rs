//! The warning shown when log time is ahead of the clocks.

use std::time::Duration;

/// Offset above which the warning is shown. Synchronised clocks differ by less.
const AHEAD_MS_MAX: u64 = 5_000;
/// Seconds needed to recover each second of offset. While it is ahead, log time runs 10% slower than the clocks.
const RECOVERY_FACTOR: u32 = 10;

/// Returns the warning, or `None` if log time is not noticeably ahead.
#[must_use]
pub fn ahead(ahead_ms: u64) -> Option<String> {
    if ahead_ms <= AHEAD_MS_MAX {
        return None;
    }
    let ahead = Duration::from_secs(ahead_ms / 1000);
    let (ahead, recovery) = (
        humantime::format_duration(ahead),
        humantime::format_duration(ahead * RECOVERY_FACTOR),
    );
    Some(format!(
        "Log time is {ahead} ahead of the clocks, because the clocks were once set too far ahead. It runs 10% \
             slower until the clocks catch up, in {recovery}; until then, deadlines take correspondingly longer, and \
             events have timestamps in the future. No action is needed except to keep the clocks synchronised (NTP)."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_appears_only_above_threshold() {
        assert_eq!(ahead(AHEAD_MS_MAX), None);
        let text = ahead(3_600_000).unwrap_or_default();
        assert!(text.contains("is 1h ahead") && text.contains("in 10h;"), "{text}");
    }
}
