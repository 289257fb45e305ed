//! Restricts the use of certain Rust paths to certain files.

use std::path::Path;

use crate::repository;
use crate::source::{Source, uses, words};

/// A set of Rust paths that are banned in some files.
struct Rule {
    /// The banned paths, such as `tokio::time`, including everything below them.
    banned: &'static [&'static str],
    /// The path prefixes of the files to check.
    under: &'static [&'static str],
    /// The path prefixes of exempt files.
    except: &'static [&'static str],
    /// Whether the rule also applies to tests.
    applies_to_tests: bool,
    /// The advice that is printed for a violation.
    advice: &'static str,
}

const RULES: [Rule; 5] = [
    Rule {
        banned: &["openraft"],
        under: &["crates/"],
        except: &["crates/node/src/raft/", "crates/node/src/raft.rs"],
        applies_to_tests: true,
        advice: "only crates/node/src/raft/ may use the Raft library",
    },
    Rule {
        banned: &["wasmtime"],
        under: &["crates/"],
        except: &["crates/host/src/wasm/", "crates/host/src/wasm.rs"],
        applies_to_tests: true,
        advice: "only crates/host/src/wasm/ may use the WASM engine",
    },
    Rule {
        banned: &[
            "tokio::time",
            "tokio::net",
            "tokio::fs",
            "tokio::spawn",
            "tokio::task",
            "tokio::select",
            "std::thread::spawn",
            "std::thread::sleep",
            "std::thread::Builder",
            "std::time::Instant",
            "std::time::SystemTime",
        ],
        under: &["crates/"],
        // The explorer runs simulations in parallel on real threads, with a real time limit. No simulation can observe
        // either. The simulator replaces all of crates/objects.
        except: &[
            "crates/environment/",
            "crates/objects/src/runtime.rs",
            "crates/sim/src/explore.rs",
        ],
        applies_to_tests: false,
        advice: "use environment::Environment, so that the simulator can replace it",
    },
    Rule {
        banned: &[
            "tokio",
            "std::fs",
            "std::net",
            "std::time",
            "std::thread",
            "std::env",
            "std::process",
        ],
        under: &["crates/machine/src/"],
        except: &[],
        applies_to_tests: false,
        advice: "the state machine must be deterministic: pass the value in as an input",
    },
    Rule {
        banned: &[
            "HashMap",
            "HashSet",
            "RandomState",
            "std::collections::hash_map",
            "std::collections::hash_set",
        ],
        under: &["crates/machine/src/"],
        except: &[],
        applies_to_tests: false,
        advice: "their iteration order is random: use BTreeMap or BTreeSet",
    },
];

/// Exceptions to the rules: the file, the path that it may use, and the reason.
const EXCEPTIONS: [(&str, &str, &str); 6] = [
    (
        "crates/edge/src/server/timer.rs",
        "std::time::Instant",
        "hyper's Timer trait uses Instants; each is derived from the environment's clock",
    ),
    (
        "crates/store/src/state/fjall/stall.rs",
        "std::thread::sleep",
        "it waits for fjall's worker, which is a real thread, and the simulator has another backend",
    ),
    (
        "crates/store/src/state/tree/mod.rs",
        "std::thread::sleep",
        "the storage engine has its own threads, and the simulator has another backend",
    ),
    (
        "crates/store/src/state/tree/compactor.rs",
        "std::thread::Builder",
        "the storage engine has its own threads, and the simulator has another backend",
    ),
    (
        "crates/store/src/state/throttle.rs",
        "std::thread::sleep",
        "the simulator has another backend, and the pauses do not affect any result",
    ),
    (
        "crates/store/src/state/fjall/watch.rs",
        "std::time::Instant",
        "the simulator has another backend, and the time does not affect any result",
    ),
];

pub fn check(root: &Path) -> anyhow::Result<Vec<String>> {
    let mut problems = Vec::new();
    for path in repository::files(root)? {
        if path.starts_with("crates/") && path.ends_with(".rs") {
            problems.extend(check_file(&path, &repository::read(root, &path)?));
        }
    }
    Ok(problems)
}

fn check_file(path: &str, text: &str) -> Vec<String> {
    let source = Source::parse(text);
    let mut problems = Vec::new();
    for rule in &RULES {
        let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|prefix| path.starts_with(prefix));
        if !has_prefix(rule.under) || has_prefix(rule.except) || (!rule.applies_to_tests && is_test(path)) {
            continue;
        }
        let code = if rule.applies_to_tests {
            source.whole()
        } else {
            source.before_tests()
        };
        for (at, name) in find_banned(code, rule.banned) {
            if EXCEPTIONS
                .iter()
                .any(|(file, word, _reason)| (*file, *word) == (path, name))
            {
                continue;
            }
            problems.push(format!(
                "{path}:{}: {name} is not allowed here: {}",
                source.line_of(at),
                rule.advice
            ));
        }
    }
    problems
}

/// Returns whether the whole file is a test, example or benchmark, and therefore never runs in a node.
pub fn is_test(path: &str) -> bool {
    ["/tests/", "/examples/", "/benches/"]
        .iter()
        .any(|directory| path.contains(directory))
        || path.ends_with("/tests.rs")
}

/// Returns the offsets at which `code` names a banned path, either in full or through `use`. Each path is reported at
/// most once per line.
fn find_banned(code: &str, banned: &[&'static str]) -> Vec<(usize, &'static str)> {
    let imports = uses(code);
    let mut found = Vec::new();
    for &name in banned {
        let mut offsets = words(code, name);
        for (at, path) in &imports {
            // An import such as `use std::time;` gives access to everything below that module.
            let opens = name.contains("::") && name.starts_with(&format!("{path}::")) && path.contains("::");
            let glob = path
                .strip_suffix("::*")
                .is_some_and(|open| name.starts_with(&format!("{open}::")));
            if path == name || path.starts_with(&format!("{name}::")) || opens || glob {
                offsets.push(*at);
            }
        }
        offsets.sort_unstable();
        offsets.dedup_by_key(|at| code[..*at].matches('\n').count());
        found.extend(offsets.into_iter().map(|at| (at, name)));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn banned_path_is_found_in_any_form() {
        for text in [
            "fn a() { tokio::spawn(b()); }",
            "use tokio::{sync::mpsc, time::sleep};",
            "use std::time::{Duration, Instant};",
            "use std::{fmt, time};",
            "use tokio::net as wire;",
            "use std::time::*;",
            "fn a() { tokio::select! { _ = b() => {} } }",
        ] {
            assert!(
                !check_file("crates/node/src/pipeline/driver/mod.rs", text).is_empty(),
                "{text}"
            );
            assert_eq!(
                check_file("crates/environment/src/real/mod.rs", text),
                Vec::<String>::new(),
                "{text}"
            );
        }
    }

    #[test]
    fn comments_strings_and_similar_names_are_ignored() {
        for text in [
            "// tokio::spawn is banned",
            "const A: &str = \"openraft\";",
            "use std::time::Duration;",
            "use environment::channel::mpsc; fn tokio_spawn() {}",
            "#[cfg(test)]\nmod tests { use std::time::Instant; }",
        ] {
            assert_eq!(
                check_file("crates/node/src/pipeline/driver/mod.rs", text),
                Vec::<String>::new(),
                "{text}"
            );
        }
    }

    #[test]
    fn engines_are_restricted_to_their_modules() {
        assert_eq!(
            check_file("crates/node/src/pipeline/driver/mod.rs", "use openraft::Raft;").len(),
            1
        );
        assert_eq!(
            check_file("crates/node/src/raft/mod.rs", "use openraft::Raft;"),
            Vec::<String>::new()
        );
        assert_eq!(
            check_file(
                "crates/edge/src/lib.rs",
                "#[cfg(test)] mod tests { use wasmtime::Engine; }"
            )
            .len(),
            1
        );
    }

    #[test]
    fn machine_rejects_io_time_and_hash_maps() {
        for text in [
            "use std::collections::HashMap;",
            "use std::fs;",
            "fn a() -> std::time::Duration {}",
        ] {
            assert!(!check_file("crates/machine/src/apply.rs", text).is_empty(), "{text}");
        }
    }
}
