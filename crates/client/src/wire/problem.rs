use serde::{Deserialize, Serialize};

use super::Code;

/// The media type of a [`Problem`].
pub const PROBLEM_MEDIA_TYPE: &str = "application/problem+json";

/// The body of an HTTP error response: RFC 9457 problem details with a stable error code.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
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
