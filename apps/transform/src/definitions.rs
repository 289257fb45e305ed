//! The jq builtins that are defined in jq itself.
//!
//! Each is stored as separate source text, and a program loads only the definitions that it uses, directly or
//! indirectly. Parsing all of them would make a small program about ten times as expensive.

use jaq_core::load::{self, parse::Def};

/// Each function's name, with its definitions for every arity, adapted from jaq (MIT licence, see NOTICE.md).
/// Invariant: a definition refers only to itself, to earlier definitions, and to [`functions`](crate::functions).
const DEFINITIONS: &[(&str, &str)] = &[
    ("empty", "def empty: {}[] as $x | .;"),
    ("null", "def null: [][0];"),
    ("true", "def true: 0 == 0;"),
    ("false", "def false: 0 != 0;"),
    ("not", "def not: if . then false else true end;"),
    (
        "error",
        "def error: error_empty as $x | .; def error(msgs): (msgs | error_empty) as $x | .;",
    ),
    ("select", "def select(f): if f then . else empty end;"),
    ("tostring", r#"def tostring: "\(.)";"#),
    // Type tests, which rely on the sort order: null, false, true, numbers, strings, arrays, objects.
    ("isboolean", "def isboolean: . == true or . == false;"),
    ("isnumber", r#"def isnumber: . > true and . < "";"#),
    ("isstring", r#"def isstring: . >= "" and . < [];"#),
    ("isarray", "def isarray: . >= [] and . < {};"),
    ("isobject", "def isobject: . >= {};"),
    (
        "type",
        r#"def type: if . == null then "null" elif isboolean then "boolean" elif . < "" then "number"
            elif . < [] then "string" elif . < {} then "array" else "object" end;"#,
    ),
    ("values", "def values: select(. != null);"),
    ("nulls", "def nulls: select(. == null);"),
    ("booleans", "def booleans: select(isboolean);"),
    ("numbers", "def numbers: select(isnumber);"),
    ("strings", "def strings: select(isstring);"),
    ("arrays", "def arrays: select(isarray);"),
    ("objects", "def objects: select(isobject);"),
    ("iterables", "def iterables: select(. >= []);"),
    ("scalars", "def scalars: select(. < []);"),
    // Numbers.
    ("infinite", "def infinite: 1e1000 + 0;"),
    ("nan", "def nan: infinite - infinite;"),
    ("isnan", "def isnan: . < nan and nan < .;"),
    ("isinfinite", "def isinfinite: . == infinite or . == -infinite;"),
    ("isfinite", "def isfinite: isnumber and (isinfinite | not);"),
    (
        "isnormal",
        "def isnormal: isnumber and ((. == 0 or isnan or isinfinite) | not);",
    ),
    ("finites", "def finites: select(isfinite);"),
    ("normals", "def normals: select(isnormal);"),
    ("abs", "def abs: if . < 0 then - . end;"),
    ("have_literal_numbers", "def have_literal_numbers: true;"),
    ("have_decnum", "def have_decnum: true;"),
    // Generators.
    (
        "range",
        "def range($from; $to; $by): if $by == 0 then empty else range_($from; $to; $by) end;
            def range($from; $to): range_($from; $to; 1); def range(to): range_(0; to; 1);",
    ),
    (
        "limit",
        r#"def limit($n; f): if $n < 0 then error("limit doesn't support negative count") else limit_($n; f) end;"#,
    ),
    (
        "skip",
        r#"def skip($n; f): if $n < 0 then error("skip doesn't support negative count") else skip_($n; f) end;"#,
    ),
    ("repeat", "def repeat(f): def rec: f, rec; rec;"),
    (
        "recurse",
        "def recurse(f): def rec: ., (f | rec); rec; def recurse: recurse(.[]?);
            def recurse(f; cond): recurse(f | select(cond));",
    ),
    (
        "while",
        "def while(cond; update): def rec: if cond then ., (update | rec) else empty end; rec;",
    ),
    (
        "until",
        "def until(cond; update): def rec: if cond then . else update | rec end; rec;",
    ),
    ("isempty", "def isempty(g): first((g | false), true);"),
    (
        "all",
        "def all(g; cond): isempty(g | cond and empty); def all(cond): all(.[]; cond); def all: all(.[]; .);",
    ),
    (
        "any",
        "def any(g; cond): isempty(g | cond or empty) | not; def any(cond): any(.[]; cond); def any: any(.[]; .);",
    ),
    ("add", "def add(f): reduce f as $x (null; . + $x); def add: add(.[]);"),
    // Paths and updates.
    (
        "paths",
        "def paths: skip_(1; path(..));
            def paths(p): skip_(1; path_value(..)) | if .[1] | p then .[0] else empty end;",
    ),
    ("getpath", "def getpath($path): reduce $path[] as $p (.; .[$p]);"),
    ("setpath", "def setpath($path; $x): getpath($path) = $x;"),
    (
        "pick",
        "def pick(f): . as $all | reduce path(f) as $path (null; setpath($path; $all | getpath($path)));",
    ),
    ("map", "def map(f): [.[] | f];"),
    ("map_values", "def map_values(f): .[] |= f;"),
    ("walk", "def walk(f): .. |= f;"),
    ("del", "def del(f): delpaths([path(f)]);"),
    // Arrays.
    ("first", "def first: .[0];"),
    ("last", "def last: .[-1];"),
    (
        "nth",
        r#"def nth($n): .[$n];
            def nth($n; g): if $n < 0 then error("nth doesn't support negative indices") else first(skip_($n; g)) end;"#,
    ),
    (
        "reverse",
        "def reverse: if isarray then reverse_ else [.[length - 1 - range_(0; length; 1)]] end;",
    ),
    (
        "join",
        r#"def join($s): reduce .[] as $x (null; (if . == null then "" else . + $s end)
            + ($x | if isboolean or isnumber then tojson else . // "" end)) // "";"#,
    ),
    (
        "combinations",
        "def combinations: if length == 0 then [] else .[0][] as $x | (.[1:] | combinations) as $rest | [$x] + $rest end;
            def combinations(n): . as $all | [range_(0; n; 1) | $all] | combinations;",
    ),
    ("min_by", "def min_by(f): reduce min_by_or_empty(f) as $x (null; $x);"),
    ("max_by", "def max_by(f): reduce max_by_or_empty(f) as $x (null; $x);"),
    ("min", "def min: min_by(.);"),
    ("max", "def max: max_by(.);"),
    ("unique_by", "def unique_by(f): [group_by(f)[] | .[0]];"),
    ("unique", "def unique: unique_by(.);"),
    (
        "flatten",
        r#"def flatten($depth): def flat($depth): reduce .[] as $x ([];
                if ($x | isarray) and $depth != 0 then . + ($x | flat($depth - 1)) else . + [$x] end);
                if $depth < 0 then error("flatten depth must not be negative") else flat($depth) end;
            def flatten: flatten(infinite);"#,
    ),
    (
        "transpose",
        "def transpose: [range_(0; [.[] | length] | max // 0; 1) as $i | [.[][$i]]];",
    ),
    ("in", "def in(xs): . as $x | xs | has($x);"),
    ("inside", "def inside(xs): . as $x | xs | contains($x);"),
    (
        "indices",
        r#"def indices($i): if . >= "" and . < {} then indices_($i) else .[$i] end;"#,
    ),
    ("index", "def index($i): indices($i) | .[0];"),
    ("rindex", "def rindex($i): indices($i) | .[-1:][0];"),
    // Objects.
    ("keys", "def keys: keys_unsorted | sort;"),
    (
        "to_entries",
        "def to_entries: [key_values[] as [$key, $value] | { $key, $value }];",
    ),
    (
        "from_entries",
        r#"def from_entries: reduce .[] as $x ({}; . + ($x
            | { (.key // .Key // .name // .Name): (if has("value") then .value else .Value end) }));"#,
    ),
    (
        "with_entries",
        "def with_entries(f): to_entries | map(f) | from_entries;",
    ),
    // Type conversions.
    (
        "tonumber",
        r#"def tonumber: if isnumber then .
            elif isstring and trim == . and ([fromjson?] | map(isnumber) == [true]) then fromjson
            else error("\(.) cannot be parsed as a number") end;"#,
    ),
    (
        "toboolean",
        r#"def toboolean: if isboolean then . elif . == "true" then true elif . == "false" then false
            else error("\(.) cannot be parsed as a boolean") end;"#,
    ),
    ("@text", r#"def @text: "\(.)";"#),
    ("@json", "def @json: tojson;"),
    ("trimstr", "def trimstr($x): ltrimstr($x) | rtrimstr($x);"),
    // Regular expressions.
    (
        "capture_of_match",
        "def capture_of_match: map(select(.name) | { (.name): .string }) | add + {};",
    ),
    (
        "test",
        r#"def test(re; flags): matches(re; flags) | any;
            def test($re): if $re | isarray then test($re[0]; $re[1]) else test($re; null) end;"#,
    ),
    (
        "scan",
        r#"def scan(re; flags): matches(re; "g" + flags)[] | if length > 1 then [.[1:][].string] else .[0].string end;
            def scan(re): scan(re; "");"#,
    ),
    (
        "match",
        r#"def match(re; flags): matches(re; flags)[] | .[0] + { captures: .[1:] };
            def match($re): if $re | isarray then match($re[0]; $re[1]) else match($re; null) end;"#,
    ),
    (
        "capture",
        r#"def capture(re; flags): matches(re; flags)[] | capture_of_match;
            def capture($re): if $re | isarray then capture($re[0]; $re[1]) else capture($re; null) end;"#,
    ),
    (
        "split",
        r#"def split($sep): if isstring and ($sep | isstring) then . / $sep
            else error("cannot split: the text and its separator must be text") end;
            def split(re; flags): split_(re; flags + "g");"#,
    ),
    (
        "splits",
        r#"def splits(re; flags): split(re; flags)[]; def splits(re): splits(re; "");"#,
    ),
    (
        "sub",
        r#"def sub(re; f; flags): def handle: if isarray then capture_of_match | f end;
            reduce split_matches(re; flags)[] as $x (""; . + ($x | handle));
            def sub(re; f): sub(re; f; "");"#,
    ),
    (
        "gsub",
        r#"def gsub(re; f; flags): sub(re; f; "g" + flags); def gsub(re; f): sub(re; f; "g");"#,
    ),
];

/// Returns the definitions that a program needs. Anything that looks like a name counts as one, even inside a string,
/// because an extra definition is harmless.
pub(crate) fn used_by(program: &str) -> Vec<Def<&'static str>> {
    let mut used = [false; DEFINITIONS.len()];
    mark(program, DEFINITIONS.len(), &mut used);
    // A definition refers only to earlier ones, so one backward pass finds all dependencies.
    for at in (0..DEFINITIONS.len()).rev() {
        if used[at] {
            mark(DEFINITIONS[at].1, at, &mut used);
        }
    }
    let texts = DEFINITIONS.iter().zip(used).filter(|(_, used)| *used);
    texts
        .filter_map(|((_, text), _)| load::parse(*text, |parser| parser.defs()))
        .flatten()
        .collect()
}

/// Marks the definitions that `text` refers to, among the first `end`.
fn mark(text: &str, end: usize, used: &mut [bool]) {
    for name in names(text) {
        if let Some(at) = DEFINITIONS[..end].iter().position(|(defined, _)| *defined == name) {
            used[at] = true;
        }
    }
}

/// Returns every token that looks like a function name. Fields (`.name`) and variables (`$name`) are excluded.
fn names(text: &str) -> impl Iterator<Item = &str> {
    let mut before = None;
    let parts = text.split_inclusive(|c: char| !(c.is_ascii_alphanumeric() || c == '_' || c == '@'));
    parts.filter_map(move |part| {
        let name = part.trim_end_matches(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
        let is_other = matches!(before, Some('.' | '$'));
        before = part.chars().next_back();
        (!is_other && name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '@')).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::program;

    fn used(program: &str) -> Vec<&'static str> {
        used_by(program).into_iter().map(|definition| definition.name).collect()
    }

    #[test]
    fn every_definition_matches_its_name_and_compiles() {
        for (name, text) in DEFINITIONS {
            for definition in load::parse(*text, |parser| parser.defs()).expect("it parses") {
                assert_eq!(definition.name, *name);
                let arguments = vec!["."; definition.args.len()].join("; ");
                let call = if arguments.is_empty() {
                    (*name).to_owned()
                } else {
                    format!("{name}({arguments})")
                };
                assert!(program::compile(&call).is_ok(), "{call}");
            }
        }
    }

    #[test]
    fn program_loads_transitive_dependencies() {
        assert_eq!(used(".a"), Vec::<&str>::new());
        assert_eq!(used("map(.a)"), ["map"]);
        assert_eq!(used(".first | $last | .[0].min"), Vec::<&str>::new());
        assert_eq!(used("unique"), ["unique_by", "unique"]);
        assert_eq!(used("@json \"\\(map_values(.))\""), ["map_values", "@json"]);
    }
}
