//! Interprets the messages of released nodes, and the text that released levels store. Both are frozen.

use client::wire::Code;
use machine::{Cause, Failure};

use crate::codes::ApiError;

/// Returns whether a leader or successor of a release up to 0.3.0 reported that `table` is not declared. The code is
/// not sufficient, because the module of 0.2.0 also uses it for a key or row that exceeds its size limit.
pub(crate) fn is_undeclared_table(error: &ApiError, table: &str) -> bool {
    let failure = Failure::from(Cause::UndeclaredTable { name: table.to_owned() });
    // Release 0.2.0 reports the `Display` form.
    let messages = [failure.message(), failure.to_string()];
    error.code() == Code::ApplicationMisuse && messages.contains(&error.0.detail)
}

/// Returns the name of the unique index that the reason for a blocked row ends with. Released levels record only this text.
pub(crate) fn violated_index(reason: &str) -> Option<&str> {
    let (_, rest) = reason.rsplit_once(" unique index ")?;
    rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_')
        .next()
}

/// Returns the group's id and the reason from a step's sample of a failed group. Released levels record only this text.
pub(crate) fn failed_group(sample: &str) -> &str {
    sample.strip_prefix("group ").unwrap_or(sample)
}
