//! Checks that a rolling restart leaves every node on the intended version.

use std::collections::BTreeMap;

use anyhow::bail;

/// The version that every node must run after its restart.
#[derive(Debug, Default)]
pub(super) struct ExpectedVersion(Option<String>);

impl ExpectedVersion {
    /// Without a `requested` version, the first node whose version changes determines it.
    pub fn new(requested: Option<String>) -> ExpectedVersion {
        ExpectedVersion(requested)
    }

    pub fn get(&self) -> Option<&str> {
        self.0.as_deref()
    }

    pub fn accepts(&self, version: &str) -> bool {
        self.get().is_none_or(|expected| expected == version)
    }

    /// Checks the version of a node that has just restarted.
    pub fn check_restart(&mut self, name: &str, before: &str, after: &str) -> anyhow::Result<()> {
        if self.0.is_none() && before != after {
            self.0 = Some(after.to_owned());
        }
        self.check(name, after)
    }

    /// Checks the versions of all nodes, by name, and describes them.
    pub fn check_all(&self, versions: &BTreeMap<String, String>) -> anyhow::Result<String> {
        let mut names: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (name, version) in versions {
            self.check(name, version)?;
            names.entry(version).or_default().push(name);
        }
        if let (1, Some(version)) = (names.len(), names.keys().next()) {
            return Ok(format!("all nodes run version {version}"));
        }
        let groups = names
            .iter()
            .map(|(version, names)| format!("{version} on {}", names.join(", ")));
        let groups: Vec<String> = groups.collect();
        Ok(format!(
            "warning: the nodes run different versions: {}",
            groups.join("; ")
        ))
    }

    fn check(&self, name: &str, version: &str) -> anyhow::Result<()> {
        match self.get() {
            Some(expected) if expected != version => {
                bail!("{name} runs version {version} instead of {expected}: install {expected} on that node")
            }
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn versions(of: [&str; 2]) -> BTreeMap<String, String> {
        ["a", "b"]
            .map(str::to_owned)
            .into_iter()
            .zip(of.map(str::to_owned))
            .collect()
    }

    #[test]
    fn first_changed_version_is_expected_everywhere() {
        let mut expected = ExpectedVersion::default();
        expected.check_restart("a", "1", "1").unwrap();
        expected.check_restart("b", "1", "2").unwrap();
        assert!(expected.check_restart("c", "1", "1").is_err());
        assert!(expected.check_all(&versions(["1", "2"])).is_err(), "a was not upgraded");
        assert!(expected.check_all(&versions(["2", "2"])).is_ok());
    }

    #[test]
    fn unchanged_mixed_versions_only_warn() {
        let summary = ExpectedVersion::default().check_all(&versions(["1", "2"]));
        assert!(summary.unwrap().contains("1 on a; 2 on b"));
    }

    #[test]
    fn requested_version_is_required() {
        let mut expected = ExpectedVersion::new(Some("3".into()));
        assert!(expected.check_restart("a", "1", "2").is_err());
    }
}
