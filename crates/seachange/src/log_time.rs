//! The warning shown when log time is ahead of the clocks.

use std::time::Duration;

/// Offset above which the warning is shown. Synchronised clocks differ by less.
const AHEAD_MS_MAX: u64 = 5_000;
/// Seconds needed to recover each second of offset. While it is ahead, log time runs 10% slower than the clocks.
const MADE_GOOD_IN: u32 = 10;

/// Returns the warning, or `None` if log time is not noticeably ahead.
#[must_use]
pub fn ahead(ahead_ms: u64) -> Option<String> {
    if ahead_ms <= AHEAD_MS_MAX {
        return None;
    }
    let ahead = Duration::from_secs(ahead_ms / 1000);
    let (ahead, made_good) = (
        humantime::format_duration(ahead),
        humantime::format_duration(ahead * MADE_GOOD_IN),
    );
    Some(format!(
        "Log time is {ahead} ahead of the clocks: they were ahead themselves once. It goes on a tenth slower until they have caught \
         up, in {made_good}; deadlines last as much longer, and events carry times that are ahead. There is nothing to mend but \
         the clocks: keep them synchronised (NTP)."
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
