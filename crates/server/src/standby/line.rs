use serde::Serialize;
use serde_json::value::RawValue;

/// A JSON object on one line, whose members stay in the order in which they were added.
#[derive(Clone)]
pub(super) struct Line(String);

impl Line {
    /// Starts an object with the member `type`.
    pub fn new(kind: &str) -> Line {
        Line(format!("{{\"type\":\"{kind}\""))
    }

    /// Adds a member, unless its value is `null`.
    pub fn with(self, name: &str, value: impl Serialize) -> Line {
        match serde_json::to_string(&value) {
            Ok(json) if json != "null" => self.with_json(name, &json),
            Ok(_) | Err(_) => self,
        }
    }

    /// Adds JSON unchanged, and any other bytes as `NAME_base64`. Omits an empty value, as the HTTP API does.
    pub fn with_content(self, name: &str, bytes: &[u8]) -> Line {
        match serde_json::from_slice::<&RawValue>(bytes) {
            // In JSON, a line break can only be whitespace between tokens.
            Ok(json) => self.with_json(name, &json.get().replace(['\n', '\r'], " ")),
            Err(_) if bytes.is_empty() => self,
            Err(_) => self.with_base64(name, bytes),
        }
    }

    /// Adds UTF-8 as a string, and any other bytes as `NAME_base64`.
    pub fn with_text(self, name: &str, bytes: &[u8]) -> Line {
        match str::from_utf8(bytes) {
            Ok(text) => self.with(name, text),
            Err(_) => self.with_base64(name, bytes),
        }
    }

    fn with_base64(self, name: &str, bytes: &[u8]) -> Line {
        self.with(&format!("{name}_base64"), client::wire::to_base64(bytes))
    }

    /// Adds a member whose value is already encoded.
    pub fn with_json(mut self, name: &str, json: &str) -> Line {
        self.0.extend([",\"", name, "\":", json]);
        self
    }

    pub fn finish(self) -> String {
        self.0 + "}"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_stay_on_one_line() {
        let line = Line::new("command")
            .with("absent", None::<u64>)
            .with_content("json", b"{\n\"big\": 1e400}")
            .with_content("empty", b"")
            .with_content("null", b"null")
            .with_content("other", b"{")
            .with_text("text", b"a\n\x1b")
            .with_text("binary", b"\xff");
        let expected = r#"{"type":"command","json":{ "big": 1e400},"null":null,"other_base64":"ew==","text":"a\n\u001b","binary_base64":"/w=="}"#;
        assert_eq!(line.finish(), expected);
    }
}
