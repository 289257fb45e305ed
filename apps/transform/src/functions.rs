//! The jq builtins that are implemented in Rust. jaq's are selected by name, so that a newer jaq cannot add any
//! unnoticed. A few are implemented in this crate.

use jaq_core::native::{Filter as Named, Fun, bome, run, unary, v};
use jaq_core::{Cv, RunPtr, ValR, ValXs};

use crate::program::Data;
use crate::value::Value;
use crate::{questions, removal, search};

/// The jaq builtins that a transform may use. This excludes `halt`, which ends the process, and functions whose results
/// are not JSON.
const CHOSEN: &[&str] = &[
    "ascii_downcase",
    "ascii_upcase",
    "ceil",
    "endswith",
    "error_empty",
    "explode",
    "first",
    "floor",
    "group_by",
    "implode",
    "key_values",
    "keys_unsorted",
    "last",
    "limit",
    "ltrim",
    "ltrimstr",
    "max_by_or_empty",
    "min_by_or_empty",
    "path",
    "path_value",
    "range",
    "reverse",
    "round",
    "rtrim",
    "rtrimstr",
    "skip",
    "sort",
    "sort_by",
    "startswith",
    "trim",
    "utf8bytelength",
];

/// Builtins that are stricter in jq than in jaq, with their internal names. A definition under the usual name validates
/// the arguments and then calls the internal function.
const ASKED_FIRST: [(&str, &str); 4] = [
    ("limit", "limit_"),
    ("range", "range_"),
    ("reverse", "reverse_"),
    ("skip", "skip_"),
];

/// Returns all native functions.
pub(crate) fn all() -> impl Iterator<Item = Fun<Data>> {
    let theirs = jaq_core::funs()
        .chain(jaq_std::base_funs())
        .filter(|(name, ..)| CHOSEN.contains(name));
    let theirs = theirs.map(|(name, arguments, native)| {
        let asked = ASKED_FIRST.iter().find(|(usual, _)| *usual == name);
        (asked.map_or(name, |(_, hidden)| *hidden), arguments, native)
    });
    theirs.chain(ours().map(|ours| run::<Data>(ours)))
}

fn ours() -> impl Iterator<Item = Named<RunPtr<Data>>> {
    let searches: [Named<RunPtr<Data>>; 3] = [
        ("matches", v(2), |cv| searched(cv, search::Wanted::Matches)),
        ("split_", v(2), |cv| searched(cv, search::Wanted::Between)),
        ("split_matches", v(2), |cv| searched(cv, search::Wanted::Both)),
    ];
    let removals: [Named<RunPtr<Data>>; 1] = [("delpaths", v(1), |cv| bome(removed(cv)))];
    let questions: [Named<RunPtr<Data>>; 7] = [
        ("bsearch", v(1), |cv| {
            unary(cv, |value, wanted| questions::bsearch(&value, &wanted))
        }),
        ("contains", v(1), |cv| unary(cv, questions::contains)),
        ("fromjson", v(0), |cv| bome(questions::from_json(&cv.1))),
        ("has", v(1), |cv| unary(cv, questions::has)),
        ("indices_", v(1), |cv| unary(cv, questions::indices)),
        ("length", v(0), |cv| bome(questions::length(cv.1))),
        ("tojson", v(0), |cv| bome(Ok(Value::from(cv.1.to_string())))),
    ];
    searches.into_iter().chain(removals).chain(questions)
}

fn searched(mut cv: Cv<'_, Data>, wanted: search::Wanted) -> ValXs<'_, Value> {
    let flags = cv.0.pop_var();
    let expression = cv.0.pop_var();
    bome(search::search(&cv.1, &expression, &flags, wanted))
}

fn removed(mut cv: Cv<'_, Data>) -> ValR<Value> {
    let paths = cv.0.pop_var();
    removal::remove(cv.1, paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_chosen_functions_exist() {
        let found: Vec<&str> = all().map(|(name, ..)| name).collect();
        for name in CHOSEN {
            let asked = ASKED_FIRST.iter().find(|(usual, _)| usual == name);
            let name = asked.map_or(name, |(_, hidden)| hidden);
            assert!(found.contains(name), "{name}");
        }
        // This crate implements eleven more.
        assert_eq!(found.len(), CHOSEN.len() + 11);
    }
}
