//! The error of a check of stored documents against a schema, and its wording for each caller.

use client::wire::Code;

use crate::codes::ApiError;

/// The reason that stored documents did not pass a check against a schema.
#[derive(Debug, Clone)]
pub(super) enum CheckError {
    /// Some documents violate the schema. `details` lists them, or names the permission that a list requires.
    Violated {
        collection: String,
        is_dropped: bool,
        details: String,
    },
    /// A validation exceeded the limits of one call. `hint` says how to identify the document, if `problem` does not.
    Exhausted { problem: String, hint: Option<String> },
    /// The documents could not be read.
    Query(ApiError),
}

impl CheckError {
    pub fn code(&self) -> Code {
        match self {
            CheckError::Violated { .. } => Code::DocumentInvalid,
            CheckError::Exhausted { .. } => Code::FuelExhausted,
            CheckError::Query(error) => error.code(),
        }
    }

    /// Returns the message for a caller that appends the outcome of the request.
    pub fn problem(&self) -> String {
        match self {
            CheckError::Violated {
                collection,
                is_dropped: true,
                details,
            } => format!(
                "some documents of the dropped collection {collection} violate the schema ({details}): create the \
                 collection without the schema, then fix the documents or drop it with ?for_good=true"
            ),
            CheckError::Violated {
                collection,
                is_dropped: false,
                details,
            } => format!("{} first", violation(collection, details)),
            CheckError::Exhausted { problem, hint: None } => problem.clone(),
            CheckError::Exhausted {
                problem,
                hint: Some(hint),
            } => format!("{problem}; the request had no effect. {hint}"),
            CheckError::Query(error) => error.to_string(),
        }
    }

    /// Returns the warning for a schema that is already active.
    pub fn into_warning(self) -> String {
        match self {
            CheckError::Violated {
                collection,
                is_dropped: false,
                details,
            } => violation(&collection, &details),
            CheckError::Violated { .. } | CheckError::Exhausted { .. } | CheckError::Query(_) => {
                ApiError::from(self).to_string()
            }
        }
    }
}

impl From<CheckError> for ApiError {
    fn from(error: CheckError) -> ApiError {
        match error {
            CheckError::Query(error) => error,
            CheckError::Exhausted { hint: Some(_), .. } => ApiError::new(error.code(), error.problem()),
            CheckError::Violated { .. } | CheckError::Exhausted { hint: None, .. } => {
                ApiError::new(error.code(), format!("{}; the request had no effect", error.problem()))
            }
        }
    }
}

fn violation(collection: &str, details: &str) -> String {
    format!("some documents of {collection} violate the schema ({details}): fix the documents or the schema")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn violation_is_worded_for_each_caller() {
        let error = CheckError::Violated {
            collection: "books".to_owned(),
            is_dropped: false,
            details: "\"a\": too long".to_owned(),
        };
        let warning = "some documents of books violate the schema (\"a\": too long): fix the documents or the schema";
        assert_eq!(error.clone().into_warning(), warning);
        assert_eq!(error.problem(), format!("{warning} first"));
        let rejection = format!("{warning} first; the request had no effect");
        assert_eq!(ApiError::from(error), ApiError::new(Code::DocumentInvalid, rejection));
    }

    #[test]
    fn exhaustion_states_the_outcome_once() {
        for (hint, expected) in [
            (None, "too expensive; the request had no effect"),
            (Some("Ask"), "too expensive; the request had no effect. Ask"),
        ] {
            let error = CheckError::Exhausted {
                problem: "too expensive".to_owned(),
                hint: hint.map(str::to_owned),
            };
            assert_eq!(ApiError::from(error), ApiError::new(Code::FuelExhausted, expected));
        }
    }
}
