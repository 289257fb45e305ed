//! The memory limit of the process's control group, which a container runtime or systemd sets.

use std::path::Path;

/// The smallest value that means "unlimited". Version 1 reports a missing limit as a number close to `i64::MAX`.
const UNLIMITED_BYTES: u64 = 1 << 50;

/// Returns the lowest memory limit of the process's control group and its ancestors, or `None` if there is no limit.
pub(super) fn memory_limit() -> Option<u64> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    lowest_limit(&groups, Path::new("/sys/fs/cgroup"))
}

/// `groups` has one line per hierarchy, in the format `ID:CONTROLLERS:PATH` of cgroups(7).
fn lowest_limit(groups: &str, mount: &Path) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => (mount.to_owned(), "memory.max"),
            _ if controllers.split(',').any(|name| name == "memory") => (mount.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        // Without a cgroup namespace, a container sees its path on the host, but its own group is mounted as the root.
        let ancestors = Path::new(group.trim_start_matches('/')).ancestors();
        let values = ancestors.filter_map(|group| std::fs::read_to_string(root.join(group).join(file)).ok());
        values.filter_map(|value| value.trim().parse().ok()).min()
    });
    limits.min().filter(|bytes| *bytes < UNLIMITED_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let mount = tempfile::tempdir().unwrap();
        for (path, value) in files {
            let path = mount.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{value}\n")).unwrap();
        }
        lowest_limit(groups, mount.path())
    }

    #[test]
    fn lowest_limit_of_all_ancestors_applies() {
        assert_eq!(limit("0::/\n", &[("memory.max", "500")]), Some(500));
        let files = [("a/b:c/memory.max", "max"), ("a/memory.max", "7"), ("memory.max", "9")];
        assert_eq!(limit("0::/a/b:c\n", &files), Some(7));
    }

    #[test]
    fn version_1_limit_is_read() {
        let groups = "5:cpu,cpuacct:/other\n4:memory:/docker/1f\n0::/\n";
        assert_eq!(limit(groups, &[("memory/memory.limit_in_bytes", "500")]), Some(500));
        let files = [
            ("memory/docker/1f/memory.limit_in_bytes", "7"),
            ("memory/other/memory.limit_in_bytes", "5"),
        ];
        assert_eq!(limit(groups, &files), Some(7));
    }

    #[test]
    fn unlimited_or_unreadable_group_has_no_limit() {
        assert_eq!(limit("0::/\n", &[("memory.max", "max")]), None);
        let unlimited = [("memory/memory.limit_in_bytes", "9223372036854771712")];
        assert_eq!(limit("4:memory:/\n", &unlimited), None);
        assert_eq!(limit("0::/missing\nmalformed\n", &[]), None);
    }
}
