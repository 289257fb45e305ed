//! Secret HTTP headers that a node reads from a file.

use std::path::Path;
use std::sync::Arc;

use environment::Environment;

use crate::Error;
use crate::watched::Watched;

/// The maximum size of a header file.
const BYTES_MAX: usize = 64 << 10;

/// Headers that the HTTP client sets itself.
const RESERVED: [&str; 5] = [
    "connection",
    "content-length",
    "host",
    "idempotency-key",
    "transfer-encoding",
];

type Headers = Arc<[(String, String)]>;

/// A file with one `Name: value` line per header. It is read again when it changes. If it becomes unreadable or
/// invalid, the previous headers stay in use.
pub struct HeaderFile(Watched<Headers, 1>);

impl HeaderFile {
    /// Reads the headers.
    ///
    /// # Errors
    /// Fails if the file cannot be read or is invalid. The error never quotes the file's contents.
    pub fn open(environment: &Environment, path: &Path) -> Result<HeaderFile, Error> {
        let owned = path.to_path_buf();
        let watched = Watched::open(
            &environment.clock,
            "an endpoint's headers",
            [owned.clone()],
            move |[bytes]| {
                let path = owned.clone();
                parse(bytes).map_err(|why| Error::File { path, why })
            },
        )?;
        Ok(HeaderFile(watched))
    }

    /// Returns the current names, in lowercase, and values.
    #[must_use]
    pub fn headers(&self) -> Headers {
        self.0.get()
    }
}

fn parse(bytes: &[u8]) -> Result<Headers, String> {
    if bytes.len() > BYTES_MAX {
        return Err(format!("it exceeds {BYTES_MAX} bytes"));
    }
    let text = String::from_utf8_lossy(bytes);
    let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    let is_printable = |byte: u8| (b' '..=b'~').contains(&byte);
    let mut headers: Vec<(String, String)> = Vec::new();
    for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = line.split_once(':').unwrap_or_default();
        let (name, value) = (name.to_ascii_lowercase(), value.trim());
        if name.is_empty() || !name.bytes().all(is_token) || value.is_empty() || !value.bytes().all(is_printable) {
            return Err(format!(
                "line {number} must have the form `Name: value`, in printable ASCII"
            ));
        }
        if RESERVED.contains(&&*name) || headers.iter().any(|(known, _)| *known == name) {
            return Err(format!(
                "line {number} repeats a header, or has one that the node sets itself"
            ));
        }
        headers.push((name, value.to_owned()));
    }
    // A file is empty for a moment while it is rewritten. Requests without credentials would get a final 401.
    if headers.is_empty() {
        return Err("it has no headers".to_owned());
    }
    Ok(headers.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_become_headers() {
        let headers = parse("\u{feff}# a comment\r\nAuthorization: Bearer a:b \r\n\r\nX-Key:1".as_bytes()).unwrap();
        let expected = [("authorization", "Bearer a:b"), ("x-key", "1")];
        assert_eq!(
            *headers,
            expected.map(|(name, value)| (name.to_owned(), value.to_owned()))
        );
    }

    #[test]
    fn errors_do_not_quote_the_file() {
        for text in [
            "",
            "hunter2",
            "a b: hunter2",
            "a: hunter2\u{7}",
            "Host: hunter2",
            "a: hunter2\nA: hunter2",
        ] {
            assert!(!parse(text.as_bytes()).unwrap_err().contains("hunter2"), "{text}");
        }
    }
}
