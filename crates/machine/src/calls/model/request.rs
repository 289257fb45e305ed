//! The document with which an application requests a call.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::result::{body_member, object};
use super::{base64, target};
use crate::limits;
use crate::manifest::is_name;
use crate::tables::model::json::{self, Items, quoted};

const METHODS: [&str; 6] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"];

/// The deadline of a call that sets none. Payment providers commonly retain an idempotency key for a day.
const WITHIN_MS_DEFAULT: u64 = 24 * 60 * 60 * 1000;

/// A validated request for a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub endpoint: String,
    pub method: &'static str,
    /// The text that is appended to the endpoint's URL.
    pub path: String,
    /// By lowercase name.
    pub headers: BTreeMap<String, String>,
    pub body: Bytes,
    /// Whether the body was given as a JSON value.
    is_json: bool,
    pub then: Option<String>,
    /// The payload version of `then`, if the application chose one.
    pub version: Option<u16>,
    /// A JSON value for the `then` command.
    pub context: Bytes,
    pub within_ms: u64,
    pub at_most_once: bool,
    /// The lowercase names of the response headers that `then` receives, besides `content-type`.
    pub response_headers: BTreeSet<String>,
}

impl Request {
    /// Parses and validates a document.
    ///
    /// # Errors
    /// Returns a description of the first problem.
    pub fn parse(document: &[u8]) -> Result<Request, String> {
        let mut request = Request {
            endpoint: String::new(),
            method: "POST",
            path: String::new(),
            headers: BTreeMap::new(),
            body: Bytes::new(),
            is_json: false,
            then: None,
            version: None,
            context: Bytes::from_static(b"null"),
            within_ms: WITHIN_MS_DEFAULT,
            at_most_once: false,
            response_headers: BTreeSet::new(),
        };
        let members = members(document).ok_or("it must be a JSON object without repeated members")?;
        let bodies = ["json", "body", "body_base64"].into_iter();
        if bodies.filter(|name| members.contains_key(*name)).count() > 1 {
            return Err("only one of `json`, `body` and `body_base64` may be set".to_owned());
        }
        for (name, value) in members {
            request.set(&name, value)?;
        }
        if request.endpoint.is_empty() {
            return Err("`endpoint` is missing".to_owned());
        }
        if request.is_json {
            let media_type = request.headers.entry("content-type".to_owned());
            media_type.or_insert_with(|| "application/json".to_owned());
        }
        Ok(request)
    }

    fn set(&mut self, member: &str, value: &[u8]) -> Result<(), String> {
        let expected = |what: &str| format!("`{member}` must be {what}");
        let name = || {
            string(value)
                .filter(|name| is_name(name))
                .ok_or_else(|| expected("a name"))
        };
        let integer = |max: u64| {
            let number = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok());
            let number = number.filter(|number| (1..=max).contains(number));
            number.ok_or_else(|| expected(&format!("an integer from 1 to {max}")))
        };
        match member {
            "endpoint" => self.endpoint = name()?,
            "then" => self.then = Some(name()?),
            "method" => {
                let method = string(value).and_then(|text| METHODS.into_iter().find(|known| *known == text));
                self.method = method.ok_or_else(|| expected(&format!("one of {}", METHODS.join(", "))))?;
            }
            "path" => {
                self.path = string(value).ok_or_else(|| expected("a string"))?;
                target::check_path(&self.path)?;
            }
            "headers" => self.headers = headers(value)?,
            "json" => (self.body, self.is_json) = (Bytes::copy_from_slice(value), true),
            "body" => self.body = string(value).ok_or_else(|| expected("a string"))?.into(),
            "body_base64" => {
                let bytes = json::text(value).and_then(|text| base64::decode(&text));
                self.body = bytes.ok_or_else(|| expected("a string in base64"))?.into();
            }
            "version" => self.version = u16::try_from(integer(u16::MAX.into())?).ok(),
            "context" => self.context = Bytes::copy_from_slice(value),
            "within_ms" => self.within_ms = integer(limits::CALL_WITHIN_MS_MAX)?,
            "at_most_once" if matches!(value, b"true" | b"false") => self.at_most_once = value == b"true",
            "at_most_once" => return Err(expected("true or false")),
            "response_headers" => self.response_headers = response_headers(value)?,
            _ => return Err(format!("it has the unknown member {}", quoted(member))),
        }
        Ok(())
    }

    /// Returns the request as JSON with all defaults, so that equivalent requests are equal as JSON values. The payload
    /// version is omitted, because it follows the version of the application.
    pub(crate) fn normalized(&self) -> Bytes {
        let names: Vec<String> = self.response_headers.iter().map(|name| quoted(name)).collect();
        let head = format!(
            "{{\"endpoint\":\"{}\",\"method\":\"{}\",\"path\":\"{}\",\"headers\":{},\"then\":{},\"within_ms\":{},\
             \"at_most_once\":{},\"response_headers\":[{}],\"context\":",
            self.endpoint,
            self.method,
            self.path,
            object(&self.headers),
            self.then.as_deref().map_or("null".to_owned(), quoted),
            self.within_ms,
            self.at_most_once,
            names.join(",")
        );
        let body = if self.is_json {
            [b"\"json\":", &self.body[..]].concat()
        } else {
            body_member(&self.body).into_bytes()
        };
        [head.as_bytes(), &self.context, b",", &body, b"}"].concat().into()
    }
}

fn string(value: &[u8]) -> Option<String> {
    String::from_utf8(json::text(value)?.into_owned()).ok()
}

fn members(object: &[u8]) -> Option<BTreeMap<String, &[u8]>> {
    let mut members = BTreeMap::new();
    for item in Items::of(json::is_object(object).then_some(object.trim_ascii())?) {
        if members.insert(string(item.name)?, json::value(item.value)).is_some() {
            return None;
        }
    }
    Some(members)
}

fn headers(object: &[u8]) -> Result<BTreeMap<String, String>, String> {
    const INVALID: &str = "`headers` must be an object of strings, without repeated names";
    let (count_max, bytes_max) = (limits::CALL_HEADERS_MAX, limits::CALL_HEADER_BYTES_MAX);
    let (mut headers, mut bytes) = (BTreeMap::new(), 0);
    for (name, value) in members(object).ok_or(INVALID)? {
        let (name, value) = (target::header_name(&name)?, string(value).ok_or(INVALID)?);
        target::check_header(&name, &value)?;
        bytes += name.len() + value.len();
        if headers.insert(name, value).is_some() {
            return Err(INVALID.to_owned());
        }
    }
    if headers.len() > count_max || bytes > bytes_max {
        return Err(format!(
            "`headers` is limited to {count_max} headers and {bytes_max} bytes"
        ));
    }
    Ok(headers)
}

fn response_headers(array: &[u8]) -> Result<BTreeSet<String>, String> {
    let max = limits::CALL_HEADERS_MAX;
    let invalid = || format!("`response_headers` must be an array of at most {max} strings");
    let (mut items, mut names) = (Items::of(array), BTreeSet::new());
    for item in items.by_ref().take(max) {
        names.insert(target::header_name(
            &string(json::value(item.value)).ok_or_else(invalid)?,
        )?);
    }
    (array.starts_with(b"[") && items.reached_end())
        .then_some(names)
        .ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn parse(member: &str, value: Value) -> Result<Request, String> {
        Request::parse(json!({"endpoint": "a", member: value}).to_string().as_bytes())
    }

    #[test]
    fn path_cannot_leave_the_base_url() {
        for path in [
            "",
            "/",
            "/a/b.c/..d/...?next=../x",
            "?a=1",
            "/a%2Fb",
            "/100%25",
            "/a@b:1",
        ] {
            assert!(parse("path", json!(path)).is_ok(), "{path}");
        }
        let outside = "@127.0.0.2/ .example :81/ //127.0.0.2/ http://127.0.0.2/ /.. /a/../.. /./a /..?a /%2e%2E/a /..%2fa \
                       /a%5c..%5cb /%252e%252e/ /..;x/ /..%00 /%2525252525252e /a\\b /a#b /é /a\r\nb";
        for path in outside.split(' ').chain(["/a b"]) {
            assert!(parse("path", json!(path)).is_err(), "{path}");
        }
    }

    #[test]
    fn routing_and_framing_headers_are_rejected() {
        let names = "Host Content-Length transfer-encoding Idempotency-Key proxy-authorization X_Forwarded_Host a:b";
        for name in names.split(' ').chain([""]) {
            assert!(parse("headers", json!({name: "a"})).is_err(), "{name}");
        }
        assert!(parse("headers", json!({"a": "b\r\nHost: c"})).is_err());
        assert!(parse("headers", json!({"a": "b", "A": "c"})).is_err());
        assert_eq!(parse("headers", json!({"X-A": "b"})).unwrap().headers["x-a"], "b");
    }

    #[test]
    fn malformed_documents_are_rejected() {
        for document in [
            "",
            "[]",
            "{}",
            r#"{"endpoint":"a","endpoint":"b"}"#,
            r#"{"endpoint":"a","url":"b"}"#,
            r#"{"endpoint":"a","method":"CONNECT"}"#,
            r#"{"endpoint":"a","json":1,"body":""}"#,
            r#"{"endpoint":"a","body_base64":"?"}"#,
            r#"{"endpoint":"a","at_most_once":1}"#,
            r#"{"endpoint":"a","response_headers":"a"}"#,
        ] {
            assert!(Request::parse(document.as_bytes()).is_err(), "{document}");
        }
    }

    #[test]
    fn sizes_are_limited() {
        let names = |count| (0..count).map(|number| format!("h{number}"));
        for (excess, is_ok) in [(0, true), (1, false)] {
            let headers: BTreeMap<_, _> = names(limits::CALL_HEADERS_MAX + excess).zip(names(99)).collect();
            for (member, value) in [
                ("path", json!("?".repeat(limits::CALL_PATH_BYTES_MAX + excess))),
                ("response_headers", json!(Vec::from_iter(headers.keys()))),
                ("headers", json!(headers)),
                (
                    "headers",
                    json!({"a": "b".repeat(limits::CALL_HEADER_BYTES_MAX - 1 + excess)}),
                ),
                ("within_ms", json!(limits::CALL_WITHIN_MS_MAX + excess as u64)),
            ] {
                assert_eq!(parse(member, value).is_ok(), is_ok, "{member}");
            }
        }
    }

    #[test]
    fn equivalent_requests_have_one_normalized_form() {
        let normalized = |document: &str| Request::parse(document.as_bytes()).unwrap().normalized();
        let explicit = r#" { "method": "POST", "body_base64": "aGk=", "endpoint": "a", "context": null, "path": "" }"#;
        assert_eq!(normalized(explicit), normalized(r#"{"endpoint":"a","body":"hi"}"#));
        let value: Value = serde_json::from_slice(&normalized(r#"{"endpoint":"a","json":[1]}"#)).unwrap();
        assert_eq!(value["headers"]["content-type"], "application/json");
        assert_eq!(value["json"], json!([1]));
    }

    proptest! {
        #[test]
        fn accepted_paths_stay_below_the_base(path in "[/?]([./;\\\\a]|%2[eEf5]|%5c|2e){0,8}", junk in "[\\[\\]{}\",:\\\\ a1]{0,12}") {
            if let Ok(request) = parse("path", json!(path)) {
                let decoded = request.path.to_lowercase().replace("%2e", ".").replace("%2f", "/");
                prop_assert!(decoded.split('?').next().unwrap().split('/').all(|segment| segment != ".."));
            }
            for member in ["headers", "response_headers", "body_base64"] {
                let parsed = Request::parse(format!("{{\"{member}\":{junk}}}").as_bytes());
                prop_assert!(parsed.is_err(), "the endpoint is missing");
            }
        }
    }
}
