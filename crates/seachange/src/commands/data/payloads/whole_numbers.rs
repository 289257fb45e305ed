use std::collections::BTreeSet;

/// Rewrites numbers such as `66.0` as integers, so that integer fields accept them. pandas writes integers in that form
/// if their column has missing values.
///
/// Top-level fields whose JSON-quoted names are in `floats` are left unchanged.
pub(super) fn whole_numbers(json: Vec<u8>, floats: &BTreeSet<Vec<u8>>) -> Vec<u8> {
    if memchr::memmem::find(&json, b".0").is_none() {
        return json;
    }
    let mut out = Vec::with_capacity(json.len());
    let (mut depth, mut at) = (0_u32, 0);
    // Byte ranges of the most recent string, and of the name of the current top-level field.
    let (mut string, mut field) = (0..0, 0..0);
    while at < json.len() {
        match json[at] {
            b'"' => {
                let end = end_of_string(&json, at);
                string = at..end;
                out.extend_from_slice(&json[at..end]);
                at = end;
                continue;
            }
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            b':' if depth == 1 => field = string.clone(),
            b'.' if depth != 1 || !floats.contains(&json[field.clone()]) => {
                let zeros = json[at + 1..].iter().take_while(|byte| **byte == b'0').count();
                let after = json.get(at + 1 + zeros);
                if zeros > 0 && !after.is_some_and(|byte| matches!(byte, b'0'..=b'9' | b'e' | b'E')) {
                    if out.ends_with(b"-0") {
                        out.truncate(out.len() - 2);
                        out.push(b'0');
                    }
                    at += 1 + zeros;
                    continue;
                }
            }
            _ => {}
        }
        out.push(json[at]);
        at += 1;
    }
    out
}

/// Returns the position just after the string that starts at `from`.
fn end_of_string(json: &[u8], from: usize) -> usize {
    let mut at = from + 1;
    while let Some(byte) = json.get(at) {
        match byte {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    json.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(json: &str, expected: &str) {
        let floats = BTreeSet::from([b"\"rate\"".to_vec()]);
        let out = whole_numbers(json.as_bytes().to_vec(), &floats);
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }

    #[test]
    fn only_zero_fractions_are_stripped() {
        check(
            r#"{"delay": 66.0, "x":[-7.00,1.05,1.0e3]}"#,
            r#"{"delay": 66, "x":[-7,1.05,1.0e3]}"#,
        );
        check(r#"{"rate":1.0,"in":{"rate":1.0}}"#, r#"{"rate":1.0,"in":{"rate":1}}"#);
        check(
            r#"{"text":"v 1.0 \" 2.0","a":-0.0}"#,
            r#"{"text":"v 1.0 \" 2.0","a":0}"#,
        );
        check("3.0", "3");
        check("version 1.0\"", "version 1\"");
    }
}
