//! Maps client errors to messages and exit codes.

use client::wire::{Code, Problem};

use super::exit::{CliError, Exit};

/// Applies [`explain`] if `error` is a client error, and returns any other error unchanged.
///
/// This is done to the final error of every command, so a command can pass client errors on with `?`. Code that
/// displays or inspects an error before the command ends must explain it first.
#[must_use]
pub fn explained(error: anyhow::Error) -> anyhow::Error {
    match error.downcast::<client::Error>() {
        Ok(error) => explain(error).into(),
        Err(other) => other,
    }
}

/// Converts a client error into a message, a remedy and an exit code.
#[must_use]
pub fn explain(error: client::Error) -> CliError {
    let code = error.code();
    let exit = match &error {
        client::Error::Unavailable(_) => Exit::Unreachable,
        client::Error::Problem(_) if matches!(code, Code::NoLeader | Code::ReadUnconfirmed | Code::Unavailable) => {
            Exit::Unreachable
        }
        _ if error.is_outcome_unknown() => Exit::OutcomeUnknown,
        client::Error::OutcomeUnknown(_) => Exit::OutcomeUnknown,
        client::Error::Problem(_) | client::Error::Unreadable { .. } => Exit::Failed,
        client::Error::Invalid(_) => Exit::Usage,
    };
    let remedy = match (exit, code) {
        (Exit::Unreachable, _) if lacks_leader(&error) => {
            "A majority of the voters must be running. `seachange status` shows which are."
        }
        (Exit::Unreachable, _) if error.response_code().is_some() => {
            "A node responded, but cannot serve the request now. Check the cluster with `seachange status`."
        }
        (Exit::Unreachable, _) if super::compat::is_certificate_failure(&error) => {
            "Check --ca and --certificate. `seachange cert show FILE` shows the contents of a certificate file."
        }
        (Exit::Unreachable, _) => "Start a node (seachange serve), or specify the address of a running node with --at.",
        (Exit::OutcomeUnknown, _) => "Check whether the request took effect before you send it again.",
        (_, Code::UnknownApplication) => "`seachange app list` shows the installed and removed applications.",
        (_, Code::UnknownCommand | Code::UnknownTable | Code::UnknownQuery | Code::UnknownStream) => {
            "`seachange app show APP` lists the commands, queries, tables and streams."
        }
        (_, Code::EventsTrimmed) if error.is_events_lost() => "Use --from, or `seachange consumer reset`.",
        (_, Code::EventsTrimmed) => {
            "`seachange stream list` shows the first offset of each stream, and tail starts there if you omit \
                 --from. To resume a consumer, run: seachange consumer reset STREAM NAME --to start"
        }
        (_, Code::UnknownConsumer) => {
            "`seachange consumer list` shows the existing consumers, and `group list` the Kafka groups."
        }
        (_, Code::UnknownChange) => "`seachange change list` shows the existing changes.",
        (_, Code::NotFound) => {
            "Nodes of an earlier release do not support all commands. Specify a newer node with --at, and \
                 upgrade the leader first."
        }
        _ => "",
    };
    let message = match &error {
        client::Error::Problem(problem) => describe(problem),
        client::Error::Unavailable(_) => client::Error::Unavailable(reason(&error)).to_string(),
        other => other.to_string(),
    };
    CliError::new(exit, message, remedy).with_code(code.name())
}

/// Returns whether a node responded, but no leader with a quorum served the request.
fn lacks_leader(error: &client::Error) -> bool {
    matches!(
        error.response_code(),
        Some(Code::NotLeader | Code::NoLeader | Code::ReadUnconfirmed)
    )
}

/// Formats a problem with exactly one error code.
///
/// If the state machine rejects a request with a code that the API does not define, the node responds with a general
/// code and appends the specific one to the detail. The specific code is the more useful one to show.
fn describe(problem: &Problem) -> String {
    let is_general = matches!(
        problem.code,
        Code::ChangeRefused | Code::TooLarge | Code::ModuleIncomplete | Code::Unavailable
    );
    if is_general && super::compat::ends_with_reason(&problem.detail) {
        problem.detail.clone()
    } else {
        problem.to_string()
    }
}

/// Returns the cause of an error, without the client's statement of whether the request took effect. It is for callers
/// that report that outcome themselves.
#[must_use]
pub fn reason(error: &client::Error) -> String {
    match error {
        // The node's advice to send the request to the leader does not apply: the client has already tried that.
        client::Error::Unavailable(_) if error.response_code() == Some(Code::NotLeader) => {
            "a node responded, but no leader accepted the request in time".to_owned()
        }
        client::Error::Unavailable(cause) | client::Error::OutcomeUnknown(cause) => cause.clone(),
        client::Error::Problem(problem) => describe(problem),
        client::Error::Unreadable { .. } | client::Error::Invalid(_) => error.to_string(),
    }
}

/// Like [`explain`], for planning a change and the uploads that precede it. Uses a separate exit code if the cluster
/// rejects the plan's content.
#[must_use]
pub fn explain_plan(error: client::Error) -> CliError {
    let refused = matches!(
        error.code(),
        Code::Malformed
            | Code::TooLarge
            | Code::ManifestInvalid
            | Code::ModuleInvalid
            | Code::ModuleDigestMismatch
            | Code::ModuleIncomplete
            | Code::ChangeRefused
    );
    let mut cli_error = explain(error);
    if refused && cli_error.exit == Exit::Failed {
        cli_error.exit = Exit::Blocked;
    }
    cli_error
}

/// Returns the error to report if the connection to the cluster is lost while following a change. The change is already
/// in the log, so it continues without this client.
#[must_use]
pub fn contact_lost(change: u64, error: client::Error) -> CliError {
    if !is_contact_lost(&error) {
        return explain(error);
    }
    let check = format!("seachange change watch {change}");
    progress_unknown(&change_continues(change), &check, &lost_cause(&error))
}

/// Returns the clause that reports a change as accepted.
#[must_use]
pub fn change_continues(change: u64) -> String {
    format!("change {change} is planned, and continues as long as a majority of the voters is running")
}

/// Returns whether a request failed because no node could serve it, or because its response was lost.
#[must_use]
pub fn is_contact_lost(error: &client::Error) -> bool {
    matches!(explain(error.clone()).exit, Exit::Unreachable | Exit::OutcomeUnknown)
}

/// Like [`reason`], for a request that follows an accepted one. It omits the message of an unavailable node, whose
/// statement that nothing was done applies only to the later request.
#[must_use]
pub fn lost_cause(error: &client::Error) -> String {
    match error.response_code() {
        Some(code) if is_contact_lost(error) => format!("a node responded, but cannot serve requests ({code})"),
        Some(_) | None => reason(error),
    }
}

/// Returns the error of a command that cannot follow its accepted request. The command `check` shows the outcome.
#[must_use]
pub fn progress_unknown(accepted: &str, check: &str, cause: &str) -> CliError {
    let what = format!("{accepted}, but its progress is currently unknown: {cause}");
    CliError::new(Exit::OutcomeUnknown, what, format!("To check it, run: {check}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_shows_one_error_code() {
        for (code, detail, expected) in [
            (Code::ChangeRefused, "no (members_degrade)", "no (members_degrade)"),
            (Code::ChangeRefused, "no (--force)", "no (--force) (change_refused)"),
            (
                Code::UnknownApplication,
                "removed (not_needed)",
                "removed (not_needed) (unknown_application)",
            ),
        ] {
            let error = explain(client::Error::Problem(Box::new(Problem::new(code, detail))));
            assert_eq!((error.code, error.what.as_str()), (code.name(), expected));
        }
    }

    #[test]
    fn remedy_depends_on_whether_a_node_responded() {
        for (last, remedy) in [
            ("send it to the leader (not_leader)", "A majority"),
            ("no leader is known (no_leader)", "A majority"),
            ("the node is shutting down (unavailable)", "A node responded"),
            ("Connection refused (os error 111)", "Start a node"),
        ] {
            let error = explain(client::Error::Unavailable(format!("the last error was: {last}")));
            assert_eq!((error.exit, error.code), (Exit::Unreachable, "unavailable"));
            assert!(error.remedy.starts_with(remedy), "{error}");
            assert!(!error.what.contains("send it to the leader"), "{error}");
        }
    }

    #[test]
    fn errors_map_to_exit_codes() {
        let problem = |code| client::Error::Problem(Box::new(Problem::new(code, "because")));
        for (error, exit) in [
            (client::Error::Unavailable("refused".into()), Exit::Unreachable),
            (problem(Code::NoLeader), Exit::Unreachable),
            (problem(Code::ReadUnconfirmed), Exit::Unreachable),
            (client::Error::OutcomeUnknown("lost".into()), Exit::OutcomeUnknown),
            (problem(Code::SessionExpired), Exit::OutcomeUnknown),
            (problem(Code::UnknownApplication), Exit::Failed),
            (client::Error::Invalid("x".into()), Exit::Usage),
        ] {
            assert_eq!(explain(error.clone()).exit, exit, "{error}");
            assert_eq!(explain_plan(error.clone()).exit, exit, "{error}");
            let passed_on = explained(error.clone().into());
            assert_eq!(passed_on.downcast_ref(), Some(&explain(error)));
        }
        for code in [Code::ChangeRefused, Code::ManifestInvalid, Code::Malformed] {
            assert_eq!(explain(problem(code)).exit, Exit::Failed, "{code}");
            assert_eq!(explain_plan(problem(code)).exit, Exit::Blocked, "{code}");
        }
    }
}
