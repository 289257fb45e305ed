//! Selects the suites to repeat. The lists name only exceptions, so that a new test, suite or crate is included.

/// The directories of crates that cannot start a node, and whose tests do not depend on timing.
const CRATES_WITHOUT_NODES: [&str; 9] = [
    "host",
    "json",
    "kafka",
    "machine",
    "record-batch",
    "sdk",
    "sim-world",
    "store",
    "xtask",
];

/// The suites of the simulator, in which every copy would run the same schedule.
const SIMULATED_SUITES: [&str; 4] = ["sim/lib", "sim/moments", "sim/scenarios", "sim/seeds"];

/// The documentation tests run through Cargo, whose lock admits one copy at a time.
const DOCUMENTATION: &str = "workspace";

/// Returns whether a suite, named as in `node/lib`, can contain a test that runs in real time.
pub fn may_run_in_real_time(suite: &str) -> bool {
    let (directory, _) = suite.split_once('/').unwrap_or_default();
    suite != DOCUMENTATION && !SIMULATED_SUITES.contains(&suite) && !CRATES_WITHOUT_NODES.contains(&directory)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use toml::Table;

    use super::*;
    use crate::repository;

    const NODE: &str = "seachange-node";

    fn read(path: &str) -> Table {
        let text = std::fs::read_to_string(repository::root().join(path));
        text.expect(path).parse().unwrap()
    }

    /// Returns whether the crate or its tests depend on the node, directly or not.
    fn links_node(directory: &str) -> bool {
        let parent = if directory == "xtask" { "." } else { "crates" };
        let manifest = read(&format!("{parent}/{directory}/Cargo.toml"));
        let lock = read("Cargo.lock");
        let mut pending = vec![manifest["package"]["name"].as_str().unwrap()];
        let mut linked = BTreeSet::new();
        while let Some(name) = pending.pop() {
            if linked.insert(name) {
                let packages = lock["package"].as_array().unwrap().iter();
                let versions = packages.filter(|package| package["name"].as_str() == Some(name));
                let dependencies = versions.filter_map(|package| package.get("dependencies")?.as_array());
                pending.extend(
                    dependencies
                        .flatten()
                        .filter_map(|entry| entry.as_str()?.split(' ').next()),
                );
            }
        }
        linked.contains(NODE)
    }

    #[test]
    fn excluded_crates_cannot_start_a_node() {
        assert!(links_node("seachange"));
        for directory in CRATES_WITHOUT_NODES {
            assert!(!links_node(directory), "remove {directory} from CRATES_WITHOUT_NODES");
        }
    }

    #[test]
    fn unlisted_suites_are_included() {
        for suite in ["node/lib", "seachange/end_to_end", "sim/chaos", "sim/new", "new/lib"] {
            assert!(may_run_in_real_time(suite), "{suite}");
        }
        for suite in ["machine/lib", "sim/seeds", DOCUMENTATION] {
            assert!(!may_run_in_real_time(suite), "{suite}");
        }
    }
}
