//! Truncation of long strings.

/// Shortens `text` to `bytes_max` bytes by replacing its middle with a marker that states how many bytes were omitted.
#[must_use]
pub fn truncate_middle(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let each = bytes_max.saturating_sub(MARK_BYTES_MAX) / 2;
    let (start, end) = (
        text.floor_char_boundary(each),
        text.ceil_char_boundary(text.len() - each),
    );
    format!("{} [… {} bytes …] {}", &text[..start], end - start, &text[end..])
}

/// The maximum length of the omission marker.
const MARK_BYTES_MAX: usize = " [… 18446744073709551615 bytes …] ".len();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_string_is_truncated_in_middle() {
        assert_eq!(truncate_middle("short", 5), "short");
        let long = format!("row {} trapped", "é".repeat(200));
        assert_eq!(
            truncate_middle(&long, 60),
            format!("row {} [… {} bytes …] {} trapped", "é".repeat(3), 200 * 2 - 6 - 2, "é")
        );
        for bytes_max in 0..long.len() {
            assert!(truncate_middle(&long, bytes_max).len() <= bytes_max.max(MARK_BYTES_MAX));
        }
    }
}
