//! Validation of object keys, so that every store accepts the same ones and none reaches outside its prefix.

use environment::objects::ObjectError;

/// The directory in which a `file://` store keeps its incomplete objects. No key may refer to it.
pub(crate) const INCOMPLETE: &str = ".incomplete";

pub(crate) fn check(key: &str) -> Result<&str, ObjectError> {
    let is_reserved = |component| ["", ".", "..", INCOMPLETE].contains(&component);
    if key.split('/').any(is_reserved) || key.contains(char::is_control) {
        return Err(ObjectError::Unavailable(format!("{key:?} is not a valid object key")));
    }
    Ok(key)
}

/// Returns the start of all keys in `directory`: its name followed by `/`, or nothing for the root.
pub(crate) fn prefix(directory: &str) -> Result<String, ObjectError> {
    if directory.is_empty() {
        return Ok(String::new());
    }
    Ok(format!("{}/", check(directory)?))
}
