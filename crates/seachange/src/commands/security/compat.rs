//! Interprets the descriptions in audit records. They are replicated state, so their text is frozen.

/// Returns the id of the member that a record concerns, if its description names one.
pub(super) fn member(entry: &str, what: &str) -> Option<u64> {
    let id = what.strip_prefix("node ").filter(|_| entry == "NoteMember")?;
    id.parse().ok()
}

/// Rewords a record's description to match the commands.
pub(super) fn translate(entry: &str, what: &str) -> String {
    match (entry, what.split_once(' ')) {
        ("ChangeAccess", Some(("give", rest))) => format!("grant {rest}"),
        ("ChangeAccess", Some(("take", rest))) => format!("revoke {rest}"),
        ("ChangeAccess", Some(("token", _))) => what.replace(", give ", ", grant "),
        ("ChangeAccess", Some(("require", "none"))) => "stop requiring credentials".to_owned(),
        ("PlanSecurity", Some(("take", rest))) => format!("allow {rest}"),
        _ => what.to_owned(),
    }
}
