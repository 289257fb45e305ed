//! The step that converts a collection. The user's programs see only the document, and not its metadata.

use client::wire::StepDeclaration;
use machine::{Digest, StepAction, TableStep};

const PREFIX: &str = ".rows[] | if .document.value then . else .document.document |= ([";
const SUFFIX: &str =
    "\n] | if length == 1 then .[0] else error(\"it must output one document, but has \\(length) outputs\") end) | ";

pub(super) fn declaration(collection: &str, action: StepAction) -> StepDeclaration {
    let mut step = StepDeclaration::default();
    (step.name, step.action) = (collection.to_owned(), Some(action.name().to_owned()));
    step.from.insert(collection.to_owned(), "key".to_owned());
    step.to = step.from.clone();
    step
}

/// Returns a step's function. It leaves files unchanged, and subtracts each digit of an ETag from an odd one that `salt`
/// determines. That changes every ETag, and is its own inverse, so ETags need no remainder.
pub(super) fn function(program: &str, salt: &str) -> String {
    let digits = Digest::of(salt.as_bytes()).0.map(|byte| byte & 0xf | 1);
    let etag = format!(
        ".document.etag |= ({:?} as $key | explode as $tag | [range($tag | length) as $at | $tag[$at] | \
         ($key[$at % 16] + 128 - (if . > 57 then . - 87 else . - 48 end)) % 16 | if . > 9 then . + 87 else . + 48 end] | implode) end",
        &digits[..16]
    );
    [PREFIX, program, SUFFIX, &etag].concat()
}

/// Returns the user's `up` and `down`.
pub(super) fn of(step: &TableStep) -> [String; 2] {
    let step = crate::apps::convert::steps::show(step);
    [step.up, step.down].map(|function| {
        let function = function.unwrap_or_default();
        let inner = function.strip_prefix(PREFIX).and_then(|it| it.rsplit_once(SUFFIX));
        inner.map_or(&*function, |(program, _)| program).to_owned()
    })
}
