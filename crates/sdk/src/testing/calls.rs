//! The calls of the in-memory host. It sends nothing: the test supplies each result.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::{MemoryHost, value_of};
use crate::call::{Body, CALLS};
use crate::context::CONFIG;
use crate::timer::VERSION_PREFIX;
use crate::{Application, CallResponse, GaveUp, base64};

/// A call that waits for its result.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PendingCall {
    /// The key under which the call was requested.
    pub key: String,
    /// The endpoint's name.
    pub endpoint: String,
    /// The HTTP method.
    pub method: String,
    /// The path and query.
    pub path: String,
    /// The headers that the application has set, by lowercase name.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: Vec<u8>,
    /// The command that receives the result.
    pub then: Option<String>,
}

#[derive(Deserialize)]
struct Row {
    endpoint: String,
    method: Option<String>,
    #[serde(default)]
    path: String,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    json: Option<Box<RawValue>>,
    body: Option<String>,
    body_base64: Option<String>,
    then: Option<String>,
    context: Option<Box<RawValue>>,
    #[serde(default)]
    response_headers: Vec<String>,
}

impl Row {
    fn parse(document: &[u8]) -> Row {
        serde_json::from_slice(document).unwrap_or_else(|error| panic!("the call is invalid: {error}"))
    }
}

#[derive(Serialize)]
struct Payload<'a> {
    key: &'a str,
    id: String,
    context: Option<Box<RawValue>>,
    #[serde(flatten)]
    outcome: Outcome,
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    Response {
        status: u16,
        headers: BTreeMap<String, String>,
        #[serde(flatten)]
        body: Body,
        truncated: bool,
    },
    GaveUp(GaveUp),
}

impl MemoryHost {
    /// Adds a name to the manifest's `endpoints`.
    #[must_use]
    pub fn with_endpoint(mut self, name: &str) -> Self {
        self.endpoints.push(name.to_owned());
        self
    }

    /// Returns the calls that have no accepted result, in key order.
    #[must_use]
    pub fn calls(&self) -> Vec<PendingCall> {
        let describe = |(key, document): (&Vec<u8>, &Vec<u8>)| {
            let row = Row::parse(document);
            let text = row.json.map(|json| json.get().to_owned()).or(row.body);
            let bytes = || base64::decode(&row.body_base64?);
            PendingCall {
                key: String::from_utf8_lossy(key).into_owned(),
                body: text.map(String::into_bytes).or_else(bytes).unwrap_or_default(),
                endpoint: row.endpoint,
                method: row.method.unwrap_or_else(|| "POST".to_owned()),
                path: row.path,
                headers: row.headers,
                then: row.then,
            }
        };
        self.tables[CALLS].iter().map(describe).collect()
    }

    /// Ends a call with a response, and returns the reply of its `then` command, or null if it has none. As on a node, the
    /// command receives only `content-type` and the selected headers.
    ///
    /// # Errors
    /// Returns the body of the refusal if the application declines. The call then remains.
    ///
    /// # Panics
    /// Panics if there is no such call.
    pub fn respond_to_call(
        &mut self,
        application: &dyn Application,
        key: &str,
        mut response: CallResponse,
    ) -> Result<Value, Value> {
        let selected = self.call_row(key).response_headers;
        let is_selected =
            |name: &str| name == "content-type" || selected.iter().any(|it| it.eq_ignore_ascii_case(name));
        response.headers.retain(|name, _| is_selected(name));
        let outcome = Outcome::Response {
            status: response.status,
            headers: response.headers,
            body: Body::of(&response.body),
            truncated: response.truncated,
        };
        self.end_call(application, key, outcome)
    }

    /// Ends a call without a response. See [`MemoryHost::respond_to_call`].
    ///
    /// # Errors
    /// Returns the body of the refusal if the application declines. The call then remains.
    ///
    /// # Panics
    /// Panics if there is no such call.
    pub fn give_up_call(&mut self, application: &dyn Application, key: &str, reason: GaveUp) -> Result<Value, Value> {
        self.end_call(application, key, Outcome::GaveUp(reason))
    }

    fn call_row(&self, key: &str) -> Row {
        let document = self.tables[CALLS].get(key.as_bytes());
        Row::parse(document.unwrap_or_else(|| panic!("there is no call with the key {key:?}")))
    }

    fn end_call(&mut self, application: &dyn Application, key: &str, outcome: Outcome) -> Result<Value, Value> {
        let Row { then, context, .. } = self.call_row(key);
        let mut attempt = self.clone();
        attempt.rows_mut(CALLS).remove(key.as_bytes());
        let mut reply = Value::Null;
        if let Some(command) = then {
            let version = self.tables[CONFIG].get([VERSION_PREFIX, &command].concat().as_bytes());
            let version = version.and_then(|text| value_of(text).as_u64()?.try_into().ok());
            let id = format!("{:032x}", self.index);
            let payload = Payload {
                key,
                id,
                context,
                outcome,
            };
            // A result has no caller.
            let caller = std::mem::take(attempt.rows_mut(crate::caller::CALLER));
            reply = attempt.apply_version(application, (&command, version.unwrap_or(1)), self.time_ms, &payload)?;
            *attempt.rows_mut(crate::caller::CALLER) = caller;
        }
        *self = attempt;
        Ok(reply)
    }

    /// Panics at the most common mistakes for which a node would trap the command.
    pub(super) fn check_call(&self, document: &[u8]) {
        let Row { endpoint, path, .. } = Row::parse(document);
        assert!(
            self.endpoints.contains(&endpoint),
            "endpoint {endpoint:?} is not among those that MemoryHost::with_endpoint was given"
        );
        let is_encoded = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=:@/?%[]".contains(&byte);
        let is_dots = |segment| matches!(segment, "." | "..");
        let has_dots = path.split('?').take(1).flat_map(|path| path.split('/')).any(is_dots);
        let is_relative = path.is_empty() || path.starts_with(['/', '?']) && !path.starts_with("//");
        assert!(
            is_relative && path.bytes().all(is_encoded) && !has_dots,
            "the path {path:?} must start with a slash, be percent-encoded, and have no `.` or `..` segment"
        );
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Call, CallOutcome, CallResult, Command, Context, Refusal, Reply};

    struct Shop;

    impl Application for Shop {
        fn apply(&self, context: &mut Context<'_>, command: Command<'_>) -> Result<Reply, Refusal> {
            if command.name == "charged" {
                let result: CallResult<u128> = command.json()?;
                assert_eq!((result.context, context.has_call(&result.key)), (u128::MAX, false));
                return match result.outcome {
                    CallOutcome::Response(response) => Reply::json(&(response.status, response.headers, response.body)),
                    CallOutcome::GaveUp(reason) => Err(Refusal::json(&reason)),
                };
            }
            let call = Call::post("payments", "/charges").json(&json!({"cents": 700}))?;
            context.call("charge", call.header("X-Shop", "7").then("charged", &u128::MAX)?)?;
            context.call("image", Call::put("payments", "").body([0xff, 0, 1, 2]))?;
            match command.name {
                "pay" => Ok(Reply::empty()),
                _ => Err(command.unknown()),
            }
        }
    }

    fn host() -> MemoryHost {
        MemoryHost::new(&[], &[]).with_endpoint("payments")
    }

    #[test]
    fn call_is_written_in_the_format_of_the_abi() {
        let mut host = host();
        host.apply(&Shop, "pay", &()).unwrap();
        let charge = format!(
            r#"{{"endpoint":"payments","method":"POST","path":"/charges","headers":{{"x-shop":"7"}},"json":{{"cents":700}},"then":"charged","context":{}}}"#,
            u128::MAX
        );
        let image = r#"{"endpoint":"payments","method":"PUT","path":"","body_base64":"/wABAg=="}"#;
        let expected = [("charge".to_owned(), charge), ("image".to_owned(), image.to_owned())];
        assert_eq!(host.rows(CALLS), expected);
        let bodies: Vec<_> = host.calls().into_iter().map(|call| call.body).collect();
        assert_eq!(bodies, [&br#"{"cents":700}"#[..], &[0xff, 0, 1, 2]]);
    }

    #[test]
    fn call_remains_until_its_result_is_accepted() {
        let mut host = host();
        host.apply(&Shop, "unknown", &()).unwrap_err();
        assert_eq!(host.calls(), []);
        host.apply(&Shop, "pay", &()).unwrap();
        assert_eq!(
            host.give_up_call(&Shop, "charge", GaveUp::Deadline),
            Err(json!("deadline"))
        );
        let mut response = CallResponse::new(402);
        (response.body, response.headers) = (vec![0xfe], [("set-cookie".into(), "a".into())].into());
        assert_eq!(
            host.respond_to_call(&Shop, "charge", response),
            Ok(json!([402, {}, [0xfe]]))
        );
        assert_eq!(
            host.respond_to_call(&Shop, "image", CallResponse::new(200)),
            Ok(Value::Null)
        );
        assert_eq!(host.calls(), []);
    }

    #[test]
    #[should_panic(expected = "with_endpoint")]
    fn undeclared_endpoint_panics() {
        MemoryHost::new(&[], &[]).apply(&Shop, "pay", &()).ok();
    }
}
