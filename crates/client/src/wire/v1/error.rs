use serde::{Deserialize, Serialize};

use crate::wire::Code;

/// The response to `GET /v1/errors/{code}`: the meaning of an error code and the recommended action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ErrorInfo {
    /// The stable, machine-readable error code.
    pub code: Code,
    /// The code's number in the binary client protocol.
    pub number: u16,
    /// The HTTP status of a response with this code.
    pub status: u16,
    /// The `type` of a problem with this code.
    #[serde(rename = "type")]
    pub kind: String,
    /// A short human-readable summary.
    pub title: String,
    /// An explanation of the error.
    pub meaning: String,
    /// The recommended action.
    pub advice: String,
    /// The rule for automatic retries: `no` (a retry gives the same result), `elsewhere` (the request had no effect;
    /// retry on another node), `later` (the request had no effect; retry after a delay) or `same_claim` (retry only
    /// reads, and writes that carry the same session and sequence number).
    pub retry: String,
    /// Whether the request may have taken effect despite the error.
    pub outcome_unknown: bool,
}

/// The response to `GET /v1/errors`: all error codes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ErrorList {
    /// The errors, ordered by number.
    pub errors: Vec<ErrorInfo>,
}

impl From<Code> for ErrorInfo {
    fn from(code: Code) -> Self {
        ErrorInfo {
            code,
            number: code.number(),
            status: code.http_status(),
            kind: code.path(),
            title: code.title().into(),
            meaning: code.meaning().into(),
            advice: code.advice().into(),
            retry: code.retry().name().into(),
            outcome_unknown: code.outcome_unknown(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `docs/reference/errors.md` is generated from the error table. Run with `UPDATE_EXPECT=1` to regenerate it.
    #[test]
    fn errors_page_matches_error_table() {
        let mut page = String::from(PAGE_HEAD);
        for code in Code::ALL {
            let error = ErrorInfo::from(*code);
            page += &format!(
                "\n## `{}`\n\n{} *HTTP {}, frames {}, retry: {}.*\n\n{}\n",
                error.code, error.meaning, error.status, error.number, error.retry, error.advice
            );
        }
        expect_test::expect_file!["../../../../../docs/reference/errors.md"].assert_eq(&page);
    }

    const PAGE_HEAD: &str = "# Errors

This page lists every error of the public API, with its meaning and the recommended action. Codes are stable. HTTP
responses carry the code in a problem document (RFC 9457, `application/problem+json`), and the binary protocol carries its
number. Every node also describes each code at `/v1/errors/{code}`.

| Retry rule | Meaning for clients |
|---|---|
| no | A retry gives the same result. |
| elsewhere | The request had no effect. Retry it on another node. |
| later | The request had no effect. Retry it after a delay. |
| same_claim | The request may have taken effect. Retry only reads, and writes that carry the same session and sequence number. |

A test generates this page from `crates/client/src/wire/code/mod.rs`.
";
}
