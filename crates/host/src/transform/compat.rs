//! Interprets the refusals of the built-in module, whose text is frozen.

/// Extracts the compile error from a refusal, which is a JSON object.
pub(super) fn reason(refusal: String) -> String {
    let object = json::parse(&refusal).unwrap_or_default();
    match object["reason"].as_str() {
        Some(reason) => reason
            .strip_prefix("the program cannot be compiled: ")
            .unwrap_or(reason)
            .to_owned(),
        None => refusal,
    }
}
