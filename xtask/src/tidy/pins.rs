//! Checks that the records of released levels are only ever added. Their checksums could be edited together with them.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};

const RECORDS: &str = "testing/pins/records";

/// Reports each record that a commit or the working tree has changed or deleted.
pub fn check(root: &Path) -> anyhow::Result<Vec<String>> {
    // A source archive has no history.
    if !root.join(".git").exists() {
        return Ok(Vec::new());
    }
    let mut changed = BTreeSet::new();
    for command in [["log", "--format="], ["diff", "HEAD"]] {
        let mut git = Command::new("git");
        git.current_dir(root).args(command);
        git.args(["--name-only", "--no-renames", "--diff-filter=a", "--", RECORDS]);
        let output = git.output().context("cannot run git")?;
        ensure!(output.status.success(), "{git:?} failed with {}", output.status);
        changed.extend(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned));
    }
    let describe = |path| format!("{path}: a released record was changed or deleted; undo that, and use a new level");
    Ok(changed.into_iter().map(describe).collect())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn records_can_only_be_added() {
        let root = std::env::temp_dir().join(format!("tidy-pins-{}", std::process::id()));
        fs::create_dir_all(root.join(RECORDS)).unwrap();
        let git = |arguments: &str| {
            let settings = "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false";
            let mut git = Command::new("git");
            git.current_dir(&root)
                .args(settings.split(' '))
                .args(arguments.split(' '));
            assert!(git.output().unwrap().status.success(), "{git:?}");
        };
        let write = |contents: &str| fs::write(root.join(RECORDS).join("a.zst"), contents).unwrap();
        git("init");
        write("first");
        git("add --all");
        git("commit --message=add");
        assert_eq!(check(&root).unwrap().len(), 0);
        write("second");
        assert_eq!(check(&root).unwrap().len(), 1);
        git("commit --all --message=replace");
        assert_eq!(check(&root).unwrap().len(), 1);
        fs::remove_dir_all(&root).unwrap();
    }
}
