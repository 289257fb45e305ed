//! Chooses the slow scenarios that the default run includes at the current commit.

use std::path::Path;
use std::process::Command;

use super::{SCENARIOS, Test};

/// The number of groups into which the slow scenarios are divided. One group runs at each commit.
const GROUPS: usize = 8;

/// Returns the group of the current commit, or the first group outside a repository.
pub fn group(root: &Path) -> usize {
    let output = Command::new("git")
        .args(["rev-parse", "HEAD"])
        .current_dir(root)
        .output();
    let commit = output.map(|output| output.stdout).unwrap_or_default();
    let prefix = commit.get(..4).and_then(|digits| str::from_utf8(digits).ok());
    let number = prefix.and_then(|digits| usize::from_str_radix(digits, 16).ok());
    number.unwrap_or(0) % GROUPS
}

/// Moves a group of slow scenarios to the default run. `tests` must be sorted, and not yet filtered by name.
pub fn include(tests: &mut [Test], group: usize) {
    let slow = tests
        .iter_mut()
        .filter(|test| test.suite == SCENARIOS && test.ignored.is_some());
    for test in slow.skip(group).step_by(GROUPS) {
        test.ignored = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_slow_scenario_is_in_one_group() {
        let slow = |suite: &str, number: usize| {
            let mut test = Test::documentation(Path::new(""));
            test.suite = suite.to_owned();
            test.name = number.to_string();
            test.ignored = Some("slow".to_owned());
            test
        };
        let mut included = Vec::new();
        for group in 0..GROUPS {
            let mut tests = vec![slow("sim/chaos", 99)];
            tests.extend((0..20).map(|number| slow(SCENARIOS, number)));
            include(&mut tests, group);
            tests.retain(|test| test.ignored.is_none());
            assert!((2..=3).contains(&tests.len()), "group {group}");
            included.extend(tests.iter().map(|test| test.name.parse::<usize>().unwrap()));
        }
        included.sort_unstable();
        assert_eq!(included, Vec::from_iter(0..20));
    }
}
