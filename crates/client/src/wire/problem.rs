use serde::{Deserialize, Serialize};

use super::Code;

/// The media type of a [`Problem`].
pub const PROBLEM_MEDIA_TYPE: &str = "application/problem+json";

/// The body of an HTTP error response: RFC 9457 problem details with a stable error code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Problem))]
#[non_exhaustive]
pub struct ErrorBody {
    /// The path at which the responding node documents the code: `/v1/errors/{code}`.
    #[serde(rename = "type", default = "about_blank")]
    pub kind: String,
    /// A short summary of the error code.
    #[serde(default)]
    pub title: String,
    /// The HTTP status code.
    pub status: u16,
    /// A human-readable description of the error, its cause and its remedy.
    #[serde(default)]
    pub detail: String,
    /// The machine-readable error code.
    pub code: Code,
    /// The leader's HTTP address (`HOST:PORT`), if the client should retry there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_http: Option<String>,
    /// The index of the log entry at which the command failed, if it reached the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// The stream's first retained offset, if an earlier one was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_offset: Option<u64>,
    /// A machine-readable cause that is more specific than `code`, such as `version_not_newer` for `change_refused`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// A JSON pointer to the invalid part of a plan, such as `/manifest/tables/0/shape`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pointer: Option<String>,
}

impl ErrorBody {
    /// The `reason` if a collection's new rule would expire documents earlier, and the request did not confirm that.
    pub const EXPIRY_SHORTENED: &'static str = "expiry_shortened";
    /// The `reason` if a command used a table that its version does not declare.
    pub const UNDECLARED_TABLE: &'static str = "undeclared_table";
    /// The `reason` if events in the middle of a stream were lost, and an operator has accepted that.
    pub const EVENTS_LOST: &'static str = "events_lost";
}

/// The fields of [`ErrorBody`] that [`Error::Problem`](crate::Error::Problem) contains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The path at which the responding node documents the code: `/v1/errors/{code}`.
    #[serde(rename = "type", default = "about_blank")]
    pub kind: String,
    /// A short summary of the error code.
    #[serde(default)]
    pub title: String,
    /// The HTTP status code.
    pub status: u16,
    /// A human-readable description of the error, its cause and its remedy.
    #[serde(default)]
    pub detail: String,
    /// The machine-readable error code.
    pub code: Code,
    /// The leader's HTTP address (`HOST:PORT`), if the client should retry there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_http: Option<String>,
    /// The index of the log entry at which the command failed, if it reached the log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// The stream's first retained offset, if an earlier one was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_offset: Option<u64>,
}

#[cfg(feature = "openapi")]
crate::wire::v1::schema::shown_as!(Problem as "Problem" in ErrorBody);

impl From<Problem> for ErrorBody {
    fn from(problem: Problem) -> Self {
        ErrorBody {
            kind: problem.kind,
            title: problem.title,
            status: problem.status,
            detail: problem.detail,
            code: problem.code,
            leader_http: problem.leader_http,
            index: problem.index,
            first_offset: problem.first_offset,
            reason: None,
            pointer: None,
        }
    }
}

impl From<ErrorBody> for Problem {
    fn from(problem: ErrorBody) -> Self {
        Problem {
            kind: problem.kind,
            title: problem.title,
            status: problem.status,
            detail: problem.detail,
            code: problem.code,
            leader_http: problem.leader_http,
            index: problem.index,
            first_offset: problem.first_offset,
        }
    }
}

fn about_blank() -> String {
    "about:blank".into()
}

impl Problem {
    /// Creates a problem with the given code and detail.
    #[must_use]
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Problem {
            kind: code.path(),
            title: code.title().into(),
            status: code.http_status(),
            detail: detail.into(),
            code,
            leader_http: None,
            index: None,
            first_offset: None,
        }
    }

    /// Sets the index of the log entry at which the command failed.
    #[must_use]
    pub fn at(mut self, index: u64) -> Self {
        self.index = Some(index);
        self
    }

    /// Sets the leader's address.
    #[must_use]
    pub fn with_leader(mut self, leader_http: Option<String>) -> Self {
        self.leader_http = leader_http;
        self
    }
}

impl std::fmt::Display for Problem {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.detail.as_str() {
            "" => write!(formatter, "{} ({})", self.title, self.code),
            detail => write!(formatter, "{detail} ({})", self.code),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_code_parses_as_unrecognised() {
        let problem: Problem = serde_json::from_str(r#"{"status":499,"code":"from_the_future","detail":"x"}"#).unwrap();
        assert_eq!(problem.code, Code::Unrecognised);
        assert_eq!(problem.detail, "x");
    }

    #[test]
    fn problem_serializes_as_json() {
        let problem = Problem::new(Code::RowNotFound, "table accounts has no row \"x\"");
        expect_test::expect![[r#"{"type":"/v1/errors/row_not_found","title":"The table has no such row","status":404,"detail":"table accounts has no row \"x\"","code":"row_not_found"}"#]]
        .assert_eq(&serde_json::to_string(&problem).unwrap());
    }
}
