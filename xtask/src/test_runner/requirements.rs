//! Decides from the reason in `#[ignore = "…"]` whether a test runs. `testing/README.md` lists the reasons.

use std::path::Path;

use anyhow::{Context, bail, ensure};

use crate::{prerequisites, releases};

/// A selection of tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// All tests except the slow ones and those with older releases.
    Default,
    /// The tests that [`Scope::Default`] omits.
    Slow,
    All,
}

/// Returns the reason why a test does not run, if there is one.
///
/// # Errors
/// The attribute is not understood, or a prerequisite is missing although the environment has `CI=true`.
pub fn obstacle(root: &Path, scope: Scope, ignored: Option<&str>) -> anyhow::Result<Option<String>> {
    let Requirements { is_slow, prerequisites } = Requirements::parse(ignored.unwrap_or_default())?;
    match scope {
        Scope::Default if is_slow => return Ok(Some("runs with --full".to_owned())),
        Scope::Slow if !is_slow => return Ok(Some("runs by default".to_owned())),
        Scope::Default | Scope::Slow | Scope::All => {}
    }
    for name in prerequisites {
        if let Some(remedy) = remedy_if_missing(root, name)? {
            let reason = format!("requires {name} ({remedy})");
            ensure!(
                !prerequisites::is_ci(),
                "a test {reason}, and CI=true forbids ignoring it"
            );
            return Ok(Some(reason));
        }
    }
    Ok(None)
}

#[derive(Debug, Default)]
struct Requirements<'a> {
    is_slow: bool,
    prerequisites: Vec<&'a str>,
}

impl Requirements<'_> {
    fn parse(reason: &str) -> anyhow::Result<Requirements<'_>> {
        let mut parsed = Requirements::default();
        for part in reason.split_terminator(", ") {
            match part.strip_prefix("requires ") {
                Some(names) => parsed.prerequisites.extend(names.split(" and ")),
                None if part == "slow" => parsed.is_slow = true,
                None => bail!("a test is ignored for the unknown reason {reason:?}. See testing/README.md."),
            }
        }
        let mut versions = parsed
            .prerequisites
            .iter()
            .filter_map(|name| name.strip_prefix("release "));
        parsed.is_slow |= versions.any(|version| version != releases::LATEST.version);
        Ok(parsed)
    }
}

fn remedy_if_missing(root: &Path, name: &str) -> anyhow::Result<Option<&'static str>> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_on_path = || std::env::split_paths(&path).any(|directory| directory.join(name).is_file());
    let (is_present, remedy) = match name {
        "etcd" => (is_on_path(), "install Debian's package etcd-server"),
        "weed" => (is_on_path(), "install conda-forge's package seaweedfs"),
        // SAFETY: the call has no arguments, and cannot fail.
        "root" => (unsafe { libc::geteuid() } == 0, "it mounts a tmpfs"),
        _ => {
            let version = name.strip_prefix("release ");
            let release = releases::ALL
                .into_iter()
                .find(|release| Some(release.version) == version);
            let release = release.with_context(|| format!("a test has the unknown prerequisite {name:?}"))?;
            (release.binary(root).exists(), "run `cargo xtask releases`")
        }
    };
    Ok((!is_present).then_some(remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scopes_partition_the_tests() {
        let runs = |reason| {
            [Scope::Default, Scope::Slow, Scope::All]
                .map(|scope| obstacle(Path::new(""), scope, reason).unwrap().is_none())
        };
        assert_eq!(runs(None), [true, false, true]);
        assert_eq!(runs(Some("slow")), [false, true, true]);
    }

    #[test]
    fn only_older_releases_are_slow() {
        let latest = format!("requires etcd and release {}", releases::LATEST.version);
        assert!(!Requirements::parse(&latest).unwrap().is_slow);
        assert!(Requirements::parse("requires release 0.1.0").unwrap().is_slow);
    }

    #[test]
    fn unknown_reason_is_an_error() {
        for reason in ["flaky", "requires luck", "slow, requires release 9.9.9"] {
            assert!(obstacle(Path::new(""), Scope::All, Some(reason)).is_err(), "{reason}");
        }
    }
}
