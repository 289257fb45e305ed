//! The messages of the built-in `transform` module, which runs jq programs. Active programs keep their module, so its
//! messages are frozen.

use super::apply;

/// Pairs in the syntax of [`super::TEMPLATES`]. They also apply inside JSON strings, so they must not contain characters
/// that JSON escapes.
pub(super) const TEMPLATES: &[(&str, &str)] = &[
    (
        "the downcast of events of {stream} from version {from} to {to}: {why:known}",
        "the downcast of events of {stream} from version {from} to {to}: {why}",
    ),
    (
        "the program cannot be compiled: {why:known}",
        "the program cannot be compiled: {why}",
    ),
    (
        "line {line}, column {column}: it loads {path:text}, and a transform loads nothing: put it into the program \
         itself",
        "line {line}, column {column}: cannot load {path}, because imports are not supported: copy its contents into \
         the program",
    ),
    (
        "line {line}, column {column}: it uses {name:text}, which a transform has not, since it must give the same on \
         every node and reach nothing but its document",
        "line {line}, column {column}: {name} is not available, because a program must be deterministic and can access \
         only its input",
    ),
    (
        "line {line}, column {column}: it uses {name:text}, which is not there: correct the name or the number of \
         arguments, or define it in the program",
        "line {line}, column {column}: {name} is not defined: correct the name or the number of arguments, or define \
         it in the program",
    ),
    (
        "line {line}, column {column}: {expected:text} is expected before its end",
        "line {line}, column {column}: expected {expected}, but the program ends",
    ),
    (
        "line {line}, column {column}: {expected:text} is expected before {found:text}",
        "line {line}, column {column}: expected {expected} before {found}",
    ),
    (
        "the program gave none results, and a transform makes one document of one: collect many with [ ], and give \
         one where there is none with //",
        "the program produced no result, but must produce exactly one: supply a default with //",
    ),
    (
        "the program gave {count:text} results, and a transform makes one document of one: collect many with [ ], and \
         give one where there is none with //",
        "the program produced {count} results, but must produce exactly one: collect them into an array with [ ]",
    ),
    (
        "the program's result holds {what:message}, which JSON cannot express: give something else in its stead",
        "the program's result contains {what}, which JSON cannot represent: return a different value",
    ),
    ("bytes that are no text", "a byte string"),
    (
        "an object with a key that is no text",
        "an object key that is not a string",
    ),
    ("a text that is not UTF-8", "a string that is not valid UTF-8"),
    ("a text that cannot be written", "an invalid string"),
    ("a number without end", "an infinite number"),
    ("a number that cannot be written", "an invalid number"),
    (
        "the program failed on this document: it was broken off",
        "the program failed on this document: it was interrupted",
    ),
    (
        "the program failed on this document: cannot split: the text and its separator must be text",
        "the program failed on this document: the input and the separator of `split` must be strings",
    ),
    (
        "the program failed on this document: `{flag:text}` is no flag of a regular expression: use g, i, l, n, p, s \
         or x",
        "the program failed on this document: `{flag}` is not a regular expression flag: use g, i, l, n, p, s or x",
    ),
    (
        "the program failed on this document: `{pattern:text}` is no regular expression: {error:text}",
        "the program failed on this document: `{pattern}` is not a valid regular expression: {error}",
    ),
];

/// Translates a message of the module, which is either plain text or the `reason` of a refusal in JSON.
pub(super) fn translate(message: &str, depth: usize) -> Option<String> {
    let Some(refusal) = message.strip_prefix(r#"{"code":""#) else {
        return apply(TEMPLATES, message, depth);
    };
    let (code, reason) = refusal.strip_suffix(r#""}"#)?.split_once(r#"","reason":""#)?;
    let reason = apply(TEMPLATES, reason, depth)?;
    Some(format!(r#"{{"code":"{code}","reason":"{reason}"}}"#))
}

#[cfg(test)]
mod tests {
    use crate::translate;

    #[test]
    fn nested_refusal_keeps_its_code() {
        let refusal = |reason| format!(r#"{{"code":"result_not_json","reason":"the program's result {reason}"}}"#);
        let frozen = refusal("holds a number without end, which JSON cannot express: give something else in its stead");
        let current = refusal("contains an infinite number, which JSON cannot represent: return a different value");
        assert_eq!(
            translate(&format!(
                "row \"k\" of table a could not be carried to table b: {frozen}"
            )),
            format!("row \"k\" of table a could not be moved to table b: {current}")
        );
    }

    #[test]
    fn error_raised_by_program_is_unchanged() {
        let raised =
            r#"{"code":"program_failed","reason":"the program failed on this document: a number without end"}"#;
        assert_eq!(translate(raised), raised);
    }
}
