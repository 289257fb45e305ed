//! The reason why a document does not match a schema.

use crate::json::{Json, pointer};

/// The maximum number of characters of a schema's value that a message quotes.
const QUOTED_CHARS_MAX: usize = 200;

/// The outcome of applying a schema to a value.
pub type Checked<'s> = Result<(), Box<Violation<'s>>>;

/// A keyword that a value does not satisfy. Most violations are discarded by `anyOf`, `not` or `if`, so the message is
/// built only on demand.
pub struct Violation<'s> {
    /// The reference tokens that lead to the value, innermost first.
    path: Vec<String>,
    keyword: &'s str,
    argument: &'s Json<'s>,
}

/// The keyword of a violation of the schema `false`.
pub const FORBIDDEN: &str = "false";
/// The keyword of a violation of `oneOf` by more than one match.
pub const AMBIGUOUS: &str = "oneOf+";

#[inline(never)]
pub fn violated<'s>(keyword: &'s str, argument: &'s Json<'s>) -> Box<Violation<'s>> {
    Box::new(Violation {
        path: Vec::new(),
        keyword,
        argument,
    })
}

/// Returns a violation of `keyword` unless `is_valid`.
pub fn require<'s>(is_valid: bool, keyword: &'s str, argument: &'s Json<'s>) -> Checked<'s> {
    if is_valid {
        Ok(())
    } else {
        Err(violated(keyword, argument))
    }
}

impl Violation<'_> {
    /// Moves the violation into a member or an item of its value.
    #[inline(never)]
    pub fn within(mut self: Box<Self>, token: impl ToString) -> Box<Self> {
        self.path.push(token.to_string());
        self
    }

    pub fn message(&self) -> String {
        let path = self
            .path
            .iter()
            .rev()
            .fold(String::new(), |path, token| pointer::join(&path, token));
        let subject = if path.is_empty() { "the document" } else { &path };
        let mut argument = self.argument.to_string();
        if let Some((end, _)) = argument.char_indices().nth(QUOTED_CHARS_MAX) {
            argument.replace_range(end.., "…");
        }
        [subject, " ", &predicate(self.keyword).replace("{}", &argument)].concat()
    }
}

fn predicate(keyword: &str) -> &'static str {
    match keyword {
        "type" => "must be of type {}",
        "const" => "must be {}",
        "enum" => "must be one of {}",
        "minimum" => "must be at least {}",
        "maximum" => "must be at most {}",
        "exclusiveMinimum" => "must be greater than {}",
        "exclusiveMaximum" => "must be less than {}",
        "multipleOf" => "must be a multiple of {}",
        "minLength" => "must have at least {} characters",
        "maxLength" => "must have at most {} characters",
        "pattern" => "must match the pattern {}",
        "minItems" => "must have at least {} items",
        "maxItems" => "must have at most {} items",
        "uniqueItems" => "must not contain duplicate items",
        "contains" => "must contain an item that matches the schema {}",
        "minContains" => "must have at least {} items that match `contains`",
        "maxContains" => "must have at most {} items that match `contains`",
        "minProperties" => "must have at least {} properties",
        "maxProperties" => "must have at most {} properties",
        "required" => "is required",
        "propertyNames" => "has a name that does not match the schema {}",
        "not" => "must not match the schema {}",
        "anyOf" | "oneOf" => "must match one of the schemas {}",
        AMBIGUOUS => "must match only one of the schemas {}",
        "$ref" | "$dynamicRef" => "exceeds the limit on chained references at {}",
        _ => "is not allowed by the schema",
    }
}
