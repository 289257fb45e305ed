//! The actions for which a principal needs permission.

use std::fmt;

use crate::{ANONYMOUS, AUDIT_STREAM, RequiredAcl, Right};

/// An action that a caller wants to perform. It is permitted if one of the caller's grants covers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Action<'a> {
    /// The required right.
    pub right: Right,
    /// The application or stream. If `None`, a grant for any of them is sufficient.
    pub of: Option<&'a str>,
    /// The command, query, table or consumer. If `None`, a grant for any of them is sufficient.
    pub what: Option<&'a str>,
    pub acl: RequiredAcl<'a>,
}

impl<'a> Action<'a> {
    /// Creates an action that has no target.
    #[must_use]
    pub fn to(right: Right) -> Action<'a> {
        Action {
            right,
            of: None,
            what: None,
            acl: RequiredAcl::OfRight,
        }
    }

    /// Creates an action on an application or a stream.
    #[must_use]
    pub fn with(right: Right, of: &'a str) -> Action<'a> {
        Action {
            of: Some(of),
            ..Action::to(right)
        }
    }

    /// Returns the action of reading a stream. A table's feed requires the same permission as its rows.
    #[must_use]
    pub fn to_follow(stream: &'a str) -> Action<'a> {
        match stream.strip_suffix(".changes").and_then(|feed| feed.split_once('.')) {
            Some((application, table)) => Action::within(Right::Read, application, table),
            None if stream == AUDIT_STREAM => Action::to(Right::Administer),
            None => Action::with(Right::Follow, stream),
        }
    }

    /// Creates an action on one item of an application or a stream.
    #[must_use]
    pub fn within(right: Right, of: &'a str, what: &'a str) -> Action<'a> {
        Action {
            what: Some(what),
            ..Action::with(right, of)
        }
    }
}

impl fmt::Display for Action<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.right.name())?;
        for name in [self.of, self.what].into_iter().flatten() {
            write!(formatter, " {name}")?;
        }
        Ok(())
    }
}

/// Returns the message for a denied action. It names no roles, because only administrators may see those.
/// The text is part of a failure, so it is frozen. Show it with [`crate::translate`].
pub(crate) fn denied(name: &str, action: &dyn fmt::Display) -> String {
    match name {
        ANONYMOUS => {
            format!("`{action}` takes credentials, and none were shown: sign in with a token or a certificate")
        }
        name => format!("{name} has no right to `{action}`: ask an administrator of the cluster for it"),
    }
}
