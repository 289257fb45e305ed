//! Tests of the checked-in module. As on a node, each transform runs in a new instance.

mod calls;
mod fuzz_tests;
mod numbers;

use std::path::Path;

use machine::{Applications, limits};

use bytes::Bytes;
use calls::{Error, call, payload, reply};

use super::*;
use crate::testing::Memory;
use crate::{Host, Registry};

/// The fuel limit for a small program on a small document.
const FUEL_SMALL: u64 = 1_500_000;

/// Runs transforms. All tests share one registry, so that the module is compiled only once.
struct Fixture {
    host: Host,
    manifest: Manifest,
    code: Code,
}

impl Fixture {
    fn new() -> Fixture {
        static REGISTRY: LazyLock<Registry> = LazyLock::new(|| Registry::new(Vec::new()));
        let (manifest, code) = (manifest(), code());
        REGISTRY
            .prepare(&manifest, &code, Some(MODULE))
            .expect("the checked-in module runs");
        Fixture {
            host: REGISTRY.host(),
            manifest,
            code,
        }
    }

    fn call(&mut self, payload: &[u8]) -> Result<Bytes, Error> {
        let outcome = self
            .host
            .call(&self.manifest, &self.code, call(payload), &mut Memory::default());
        self.host.end_entry();
        reply(outcome.expect("the engine works"))
    }

    /// Runs `program` on `document`, and returns the result and the fuel consumed.
    fn run(&mut self, program: &str, document: &str) -> (String, u64) {
        let reply = self.call(&payload(program, document.as_bytes()));
        let bytes = reply.unwrap_or_else(|error| panic!("{program}: {error}"));
        (
            String::from_utf8(bytes.to_vec()).expect("JSON is UTF-8"),
            self.host.fuel_spent(),
        )
    }
}

fn error(program: &str, document: &[u8]) -> Error {
    Fixture::new().call(&payload(program, document)).expect_err(program)
}

/// Returns the code and message of the expected refusal.
fn refused(program: &str, document: &[u8]) -> (String, String) {
    match error(program, document) {
        Error::Refused { code, reason } => (code, reason),
        Error::Trapped(trap) => panic!("{program}: {trap:?}"),
    }
}

/// Asserts the result of each program on `document`.
fn check(document: &str, cases: &[(&str, &str)]) {
    let mut fixture = Fixture::new();
    for (program, result) in cases {
        let (provided, fuel) = fixture.run(program, document);
        assert_eq!(provided, *result, "{program}");
        assert!(fuel < FUEL_SMALL, "{program}: {fuel}");
    }
}

const ADA: &str =
    r#"{"owner":"Ada King Lovelace","cents":1050,"tags":["b","a","b"],"address":{"city":"London","zip":null}}"#;

#[test]
fn fields_are_renamed_moved_removed_and_defaulted() {
    check(
        ADA,
        &[
            (
                ".name = .owner | del(.owner, .tags, .address)",
                r#"{"cents":1050,"name":"Ada King Lovelace"}"#,
            ),
            (
                "{name: .owner} + del(.owner) | del(.tags)",
                r#"{"name":"Ada King Lovelace","cents":1050,"address":{"city":"London","zip":null}}"#,
            ),
            (
                ".currency //= \"USD\" | .cents //= 0 | {cents, currency}",
                r#"{"cents":1050,"currency":"USD"}"#,
            ),
            (
                ".home += {city: .address.city} | del(.address, .tags, .owner)",
                r#"{"cents":1050,"home":{"city":"London"}}"#,
            ),
            (
                "{balance: {amount: .cents, currency: (.currency // \"USD\")}}",
                r#"{"balance":{"amount":1050,"currency":"USD"}}"#,
            ),
            (".address.zip // \"none\"", r#""none""#),
            ("[has(\"owner\"), has(\"name\")]", "[true,false]"),
        ],
    );
}

#[test]
fn strings_are_split_and_joined() {
    check(
        ADA,
        &[
            (
                r#".owner | split(" ") | {first: (.[:-1] | join(" ") | if . == "" then null else . end), last: .[-1]}"#,
                r#"{"first":"Ada King","last":"Lovelace"}"#,
            ),
            (
                r#"{first: "Ada King", last: "Lovelace"} | {owner: [.first // empty, .last] | join(" ")}"#,
                r#"{"owner":"Ada King Lovelace"}"#,
            ),
            (
                r#".owner | capture("^(?<first>.*) (?<last>[^ ]*)$")"#,
                r#"{"first":"Ada King","last":"Lovelace"}"#,
            ),
            (
                r#".owner | sub("^(?<first>[^ ]+) "; "\(.first | ascii_upcase)-")"#,
                r#""ADA-King Lovelace""#,
            ),
            (r#".owner | test("love"; "i")"#, "true"),
            (r#".owner | ascii_downcase | ltrimstr("ada ")"#, r#""king lovelace""#),
        ],
    );
}

#[test]
fn lists_are_mapped_selected_sorted_and_folded() {
    check(
        ADA,
        &[
            ("[.tags[] | select(. != \"a\")]", r#"["b","b"]"#),
            ("[.tags[] | select(. == \"c\")][0] // \"none\"", r#""none""#),
            (".tags | map(. + \"!\") | unique", r#"["a!","b!"]"#),
            ("reduce .tags[] as $tag ({}; .[$tag] += 1)", r#"{"b":2,"a":1}"#),
            (".tags | group_by(.) | map({(.[0]): length}) | add", r#"{"a":1,"b":2}"#),
            ("[.address | to_entries[] | .key]", r#"["city","zip"]"#),
            (".address | with_entries(select(.value))", r#"{"city":"London"}"#),
            ("[paths] | length", "9"),
            ("[limit(3; range(10; 0; -3))]", "[10,7,4]"),
            (
                "[foreach .tags[] as $tag (0; . + 1; {$tag, at: .})] | .[1]",
                r#"{"tag":"a","at":2}"#,
            ),
            ("[.[] | try (. + 1) catch \"no\"]", r#"["no",1051,"no","no"]"#),
            (".address | tojson | fromjson | keys", r#"["city","zip"]"#),
            ("def twice(f): f | f; .cents | twice(. * 2)", "4200"),
            (
                "label $out | foreach .tags[] as $tag (0; . + 1; if $tag == \"a\" then ., break $out else empty end)",
                "2",
            ),
            ("[.. | strings | length] | add", "26"),
            (
                "walk(if type == \"array\" then sort else . end) | .tags",
                r#"["a","b","b"]"#,
            ),
        ],
    );
}

/// `apps/transform/compare.py` runs a much larger comparison with jq itself.
#[test]
fn results_match_jq() {
    check(
        r#"{"a":["a",null,"b"],"pairs":[{"name":"x","value":1}]}"#,
        &[
            (r#".a | join("-")"#, r#""a--b""#),
            ("[] | flatten(1)", "[]"),
            ("5.9 % 3", "2"),
            (".pairs | from_entries", r#"{"x":1}"#),
            ("[1] | .[5] = 9", "[1,null,null,null,null,9]"),
            ("{} | .home.city = 1", r#"{"home":{"city":1}}"#),
            ("{} | .a[1].b += 1", r#"{"a":[null,{"b":1}]}"#),
            ("null | .[1:]", "null"),
            ("[1, 2] | .[1.7]", "2"),
            ("try ({} | .[0]) catch \"no\"", r#""no""#),
            ("try (1 / 0) catch \"no\"", r#""no""#),
            ("{a: 1, b: 2, c: 3} | .a |= empty", r#"{"b":2,"c":3}"#),
        ],
    );
}

#[test]
fn invalid_program_error_has_position() {
    for (program, position, what) in [
        ("", "line 1, column 1", "term is expected before its end"),
        (".a |\n  .b =", "line 2, column 7", "term is expected before its end"),
        (".a)", "line 1, column 3", "before `)`"),
        ("[.a", "line 1, column 4", "closing bracket is expected"),
        ("if . then 1", "line 1, column 12", "else or end is expected"),
        (
            ".a\n| nothing(1; 2)",
            "line 2, column 3",
            "it uses nothing/2, which is not there",
        ),
        ("$x", "line 1, column 1", "variable $x"),
        ("break $x", "line 1, column 7", "label $x"),
        ("include \"a\"; .", "line 1, column 10", "a transform loads nothing"),
        (
            "import \"a\" as $a; $a",
            "line 1, column 9",
            "a transform loads nothing",
        ),
    ] {
        let (code, reason) = refused(program, b"{}");
        assert_eq!(code, "bad_program", "{program}");
        assert!(
            reason.contains(position) && reason.contains(what),
            "{program}: {reason}"
        );
    }
}

#[test]
fn nondeterministic_and_io_builtins_are_unavailable() {
    for (program, name) in [
        ("now", "now/0"),
        ("localtime", "localtime/0"),
        ("gmtime", "gmtime/0"),
        ("mktime", "mktime/0"),
        ("strftime(\"%Z\")", "strftime/1"),
        ("strflocaltime(\"%Z\")", "strflocaltime/1"),
        ("strptime(\"%Z\")", "strptime/1"),
        ("env", "env/0"),
        ("$ENV", "variable $ENV"),
        ("input", "input/0"),
        ("[inputs]", "inputs/0"),
        ("debug", "debug/0"),
        ("stderr", "stderr/0"),
        ("input_filename", "input_filename/0"),
        ("input_line_number", "input_line_number/0"),
        ("halt", "halt/0"),
        ("halt_error", "halt_error/0"),
        ("rand", "rand/0"),
    ] {
        let (code, reason) = refused(program, b"{}");
        assert_eq!(code, "bad_program", "{program}");
        assert!(reason.contains(name), "{program}: {reason}");
        assert!(reason.contains("the same on every node"), "{program}: {reason}");
    }
    // These builtins are specific to jaq.
    for program in [
        "halt(1)",
        "debug_empty",
        "stderr_empty",
        "tobytes",
        "@base64",
        "escape_sh",
        "sin",
        "$__prog_args",
    ] {
        assert_eq!(refused(program, b"{}").0, "bad_program", "{program}");
    }
}

#[test]
fn failure_or_wrong_result_count_is_refused() {
    for (program, document, values) in [
        (".a.b", r#"{"a":[1]}"#, &["[1]", r#""b""#][..]),
        (r#"error("no owner")"#, "{}", &[": no owner"][..]),
        ("error({code: 7})", "{}", &[r#": {"code":7}"#][..]),
    ] {
        let (code, reason) = refused(program, document.as_bytes());
        assert_eq!(code, "program_failed", "{program}");
        assert!(
            values.iter().all(|value| reason.contains(*value)),
            "{program}: {reason}"
        );
    }
    for (program, count) in [
        ("empty", "gave none results"),
        (".[]", "gave 3 results"),
        ("range(1000)", "gave more than 100 results"),
        ("repeat(.)", "gave more than 100 results"),
    ] {
        let (code, reason) = refused(program, b"[1,2,3]");
        assert_eq!(code, "not_one_result", "{program}");
        assert!(reason.contains(count), "{program}: {reason}");
    }
}

#[test]
fn non_json_document_or_result_is_refused() {
    for document in [&b""[..], b"{", b"NaN", b"1 2", b"\"\xff\""] {
        assert_eq!(refused(".", document).0, "bad_document");
    }
    assert_eq!(refused("nan", b"1").0, "result_not_json");
    let cut = Fixture::new().call(b"\x05\0\0\0.").expect_err("cut short");
    assert!(cut.to_string().contains("payload is too short"), "{cut}");
}

#[test]
fn manifest_matches_checked_in_file() {
    let checked_in = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../apps/transform/manifest.toml");
    let checked_in = std::fs::read_to_string(checked_in).expect("the manifest is checked in");
    let manifest = manifest();
    for line in [
        format!("application = \"{}\"", manifest.application),
        format!("version = {}", manifest.version),
        format!("about = \"{}\"", manifest.about),
        format!("[[queries]]\nname = \"{TRANSFORM}\""),
    ] {
        assert!(checked_in.contains(&line), "{line}");
    }
    assert!(
        !["commands", "tables", "streams"]
            .iter()
            .any(|items| checked_in.contains(items))
    );
    assert_eq!(manifest.check(), Ok(()));
}

#[test]
fn fuel_consumption_is_stable() {
    let mut fixture = Fixture::new();
    let mut fuel = |program| fixture.run(program, ADA).1;
    let rename = fuel(".name = .owner | del(.owner)");
    assert_eq!(
        rename,
        fuel(".name = .owner | del(.owner)"),
        "a fresh instance spends the same"
    );
    expect_test::expect!["`.` 90860, rename 187693, split 511641"].assert_eq(&format!(
        "`.` {}, rename {rename}, split {}",
        fuel("."),
        fuel(r#".owner |= (split(" ") | {first: .[0], last: .[-1]})"#)
    ));
    assert!(rename < limits::FUEL_MAX / 500);
}
