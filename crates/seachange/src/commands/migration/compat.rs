//! Recognizes errors that nodes of release 0.2.0 report only as text.

use client::Error;
use client::wire::Code;

/// The complete lists of fields that release 0.2.0 expects in a plan and in a row. Later releases have more fields, so
/// their messages never match.
const EXPECTED_FIELDS: [&str; 2] = [
    "expected one of `from`, `application`, `tables`, `follow`, `events`, `rows_per_second`, `within_ms` at ",
    "expected `key` or `document` at ",
];

/// Returns whether a node of release 0.2.0 has rejected a plan or a row because of a field that was added later.
pub(super) fn rejects_newer_field(error: &Error) -> bool {
    let message = error.to_string();
    error.code() == Code::Malformed && EXPECTED_FIELDS.iter().any(|fields| message.contains(fields))
}

#[cfg(test)]
mod tests {
    use client::wire::{ImportRow, MigrationPlan, MigrationRequest, MigrationRow, Problem};
    use serde::de::DeserializeOwned;

    use super::*;

    fn is_recognized<T: DeserializeOwned>() -> bool {
        let error = serde_json::from_str::<T>(r#"{"newer":1}"#).err().unwrap();
        rejects_newer_field(&Error::Problem(Box::new(Problem::new(
            Code::Malformed,
            error.to_string(),
        ))))
    }

    #[test]
    fn only_released_messages_match() {
        assert!(is_recognized::<MigrationRequest>() && is_recognized::<MigrationRow>());
        assert!(!is_recognized::<MigrationPlan>() && !is_recognized::<ImportRow>());
    }
}
