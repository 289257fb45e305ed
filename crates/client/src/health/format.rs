//! Formats quantities for findings and for the command line.

/// Formats a duration, given in seconds, with a suitable unit.
#[must_use]
pub fn time(seconds: f64) -> String {
    match seconds {
        s if s < 0.001 => format!("{:.0} µs", s * 1_000_000.0),
        s if s < 1.0 => format!("{:.1} ms", s * 1000.0),
        s => format!("{s:.1} s"),
    }
}

/// Formats a size in bytes with a suitable unit.
#[must_use]
pub fn bytes(bytes: f64) -> String {
    match bytes {
        b if b < 1024.0 * 1024.0 => format!("{:.0} KiB", b / 1024.0),
        b if b < 1024.0 * 1024.0 * 1024.0 => format!("{:.0} MiB", b / 1024.0 / 1024.0),
        b => format!("{:.1} GiB", b / 1024.0 / 1024.0 / 1024.0),
    }
}

/// Formats a number of seconds as `1h 5s`.
#[must_use]
pub fn duration(seconds: u64) -> String {
    let parts = [(seconds / 3600, 'h'), (seconds / 60 % 60, 'm'), (seconds % 60, 's')];
    let parts = parts
        .iter()
        .filter(|(count, unit)| *count > 0 || (seconds, *unit) == (0, 's'));
    let parts: Vec<String> = parts.map(|(count, unit)| format!("{count}{unit}")).collect();
    parts.join(" ")
}

/// Formats a number with thousands separators.
#[must_use]
pub fn grouped(number: u64) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1000), number % 1000),
    }
}

/// Formats a count of failed timers, which may be a lower bound.
#[must_use]
pub fn timer_count(failed: &crate::wire::FailedTimers) -> String {
    let bound = if failed.truncated { "more than " } else { "" };
    format!("{bound}{}", grouped(failed.count))
}
