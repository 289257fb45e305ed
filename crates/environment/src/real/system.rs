use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::{System, Usage};

/// Reads resource usage from Linux's `/proc` and `statvfs`.
pub struct RealSystem;

impl System for RealSystem {
    fn processors(&self) -> usize {
        std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
    }

    fn usage(&self) -> io::Result<Usage> {
        let stat = fs::read_to_string("/proc/self/stat")?;
        // See proc_pid_stat(5). The second field is the process name in parentheses. It can contain any character, so
        // split at the last closing parenthesis.
        let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
        let field = |number: usize| -> io::Result<u64> {
            let text = fields.get(number - 3).copied().unwrap_or_default();
            text.parse().map_err(io::Error::other)
        };
        let ticks = field(14)? + field(15)?;
        let second = rustix::param::clock_ticks_per_second().max(1);
        Ok(Usage {
            resident_bytes: field(24)? * rustix::param::page_size() as u64,
            cpu: Duration::from_millis(ticks * 1000 / second),
            // Exclude the descriptor of the directory that is being read.
            files_open: (fs::read_dir("/proc/self/fd")?.count() as u64).saturating_sub(1),
            files_max: files_max()?,
            threads: field(20)?,
        })
    }

    fn disk_bytes(&self, path: &Path) -> io::Result<u64> {
        let space = rustix::fs::statvfs(path)?;
        Ok(space.f_blocks.saturating_mul(space.f_frsize))
    }
}

/// Highest open file limit that the process requests. A higher limit would have no benefit.
const FILES_WANTED: u64 = 1 << 20;

/// Raises the soft limit on open files as far as the process is permitted to, and returns the new limit.
///
/// # Errors
/// Fails if the OS rejects the change, in which case the limit is unchanged.
pub fn raise_files_max() -> io::Result<u64> {
    let limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(u64::MAX).min(FILES_WANTED);
    match limit.current {
        Some(current) if current < wanted => {
            let raised = Rlimit {
                current: Some(wanted),
                maximum: limit.maximum,
            };
            setrlimit(Resource::Nofile, raised)?;
            Ok(wanted)
        }
        current => Ok(current.unwrap_or(u64::MAX)),
    }
}

/// Returns the soft limit on open files. See proc_pid_limits(5).
fn files_max() -> io::Result<u64> {
    let limits = fs::read_to_string("/proc/self/limits")?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    let soft = line.and_then(|line| line.split_whitespace().next()).unwrap_or_default();
    // The value may be "unlimited".
    Ok(soft.parse().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_reports_plausible_values() {
        let usage = RealSystem.usage().unwrap();
        assert!(usage.resident_bytes > 100_000, "{usage:?}");
        assert!(usage.files_open > 2 && usage.files_open < usage.files_max, "{usage:?}");
        assert!(usage.threads >= 1, "{usage:?}");
        let free = crate::Disk::free_bytes(&crate::real::RealDisk, Path::new(".")).unwrap();
        assert!(RealSystem.disk_bytes(Path::new(".")).unwrap() >= free);
        assert!(RealSystem.disk_bytes(Path::new("/nothing/there")).is_err());
    }

    #[test]
    fn file_limit_is_raised_never_lowered() {
        let before = RealSystem.usage().unwrap().files_max;
        let raised = raise_files_max().unwrap();
        assert_eq!(RealSystem.usage().unwrap().files_max, raised);
        assert!(raised >= before);
        let hard = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
        assert!(raised >= hard.min(FILES_WANTED));
        assert_eq!(raise_files_max().unwrap(), raised);
    }
}
