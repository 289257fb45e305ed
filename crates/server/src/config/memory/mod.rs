//! The memory budget, which reduces a node's caches and buffers so that they fit in a given size.

mod container;

use node::BufferLimits;
use store::limits::LOG_CACHE_BYTES;

use super::{Limits, ServeFlags, Tiering, setting::Source as _};

/// The smallest budget.
pub(super) const BUDGET_BYTES_MIN: u64 = 256 << 20;
/// The smallest request queue, which still holds the largest entry.
const REQUESTS_BYTES_MIN: usize = 32 << 20;

/// A memory budget in bytes, if there is one. Each cache and buffer gets its default size or a fixed fraction of the budget,
/// whichever is smaller. The remainder is for the binary, applications, connections and checkpoints in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryBudget(pub Option<u64>);

impl MemoryBudget {
    fn fraction(self, divisor: u64, default: usize) -> usize {
        let share = self.0.and_then(|budget| usize::try_from(budget / divisor).ok());
        share.map_or(default, |share| share.min(default))
    }

    /// Returns the size of the cache of recent log entries.
    #[must_use]
    pub fn log_cache_bytes(self) -> usize {
        self.fraction(32, LOG_CACHE_BYTES)
    }

    /// Returns the sizes of the node's buffers.
    #[must_use]
    pub fn buffers(self) -> BufferLimits {
        let default = BufferLimits::default();
        BufferLimits {
            requests_bytes: self.fraction(16, default.requests_bytes).max(REQUESTS_BYTES_MIN),
            apply_queue_bytes: self.fraction(32, default.apply_queue_bytes),
            checkpoint_bytes: self.fraction(64, default.checkpoint_bytes),
        }
    }

    /// Returns the limits of the client-facing servers.
    #[must_use]
    pub fn edge_limits(self) -> edge::Limits {
        let default = edge::Limits::default();
        edge::Limits {
            body_bytes_max: self.fraction(4, default.body_bytes_max),
            ..default
        }
    }

    /// Logs the budget, with a warning if the configured caches leave too little of it.
    pub fn log(self, limits: &Limits, tiering: &Tiering) {
        let Some(budget_bytes) = self.0 else { return };
        let cache_bytes = limits.cache_bytes + tiering.url.as_ref().map_or(0, |_| tiering.cache_bytes);
        if cache_bytes > budget_bytes / 4 * 3 || budget_bytes.saturating_sub(cache_bytes) < BUDGET_BYTES_MIN / 2 {
            tracing::warn!(
            target: log_target!(),
                budget_bytes,
                cache_bytes,
                "the node may exceed its memory budget because its caches are too large: reduce --cache-bytes or \
                 --tiering-cache-bytes"
            );
        } else {
            tracing::info!(target: log_target!(), budget_bytes, cache_bytes, "the node has a memory budget");
        }
    }
}

/// Fills in the budget from the container's limit, and the cache sizes from the budget, unless they are configured.
pub(super) fn with_defaults(flags: ServeFlags) -> ServeFlags {
    within(flags, container::memory_limit())
}

fn within(mut flags: ServeFlags, container_bytes: Option<u64>) -> ServeFlags {
    let options = &mut flags.options;
    // A node in a smaller container still starts, because it may hold little data.
    options.memory_bytes = (options.memory_bytes).or(container_bytes.map(|bytes| bytes.max(BUDGET_BYTES_MIN)));
    // A budget below the minimum is reported when the settings are resolved.
    let Some(budget) = options.memory_bytes.filter(|bytes| *bytes >= BUDGET_BYTES_MIN) else {
        return flags;
    };
    let Ok(default) = ServeFlags::default().resolve() else {
        return flags;
    };
    let (rows, tiering) = (default.config.limits.cache_bytes, default.options.tiering.cache_bytes);
    flags.base.limits.cache_bytes.get_or_insert(rows.min(budget / 4));
    (options.tiering.tiering_cache_bytes).get_or_insert(tiering.min(budget / 8));
    flags
}

#[cfg(test)]
mod tests {
    use super::super::{Error, file};
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns the sizes of the row, tiering and log caches, and of the three buffers, in MiB.
    fn sizes(text: &str, container_mib: Option<u64>) -> Result<[u64; 6], Error> {
        let flags = within(file::parse_all(text).unwrap(), container_mib.map(|mib| mib * MIB));
        let settings = flags.resolve()?;
        let budget = MemoryBudget(settings.options.memory_bytes);
        let buffers = budget.buffers();
        let bytes = [
            settings.config.limits.cache_bytes,
            settings.options.tiering.cache_bytes,
            budget.log_cache_bytes() as u64,
            buffers.requests_bytes as u64,
            buffers.apply_queue_bytes as u64,
            buffers.checkpoint_bytes as u64,
        ];
        Ok(bytes.map(|bytes| bytes / MIB))
    }

    #[test]
    fn budget_only_reduces_the_defaults() {
        let defaults = [256, 256, 64, 256, 64, 32];
        assert_eq!(sizes("", None).unwrap(), defaults);
        assert_eq!(sizes("", Some(16 << 10)).unwrap(), defaults);
        assert_eq!(sizes("", Some(512)).unwrap(), [128, 64, 16, 32, 16, 8]);
    }

    #[test]
    fn configured_sizes_override_the_container() {
        let text = "memory_bytes = '1GiB'\ncache_bytes = '400MiB'";
        assert_eq!(sizes(text, Some(512)).unwrap(), [400, 128, 32, 64, 32, 16]);
    }

    #[test]
    fn small_budget_is_rejected_only_if_configured() {
        let smallest = sizes(&format!("memory_bytes = {BUDGET_BYTES_MIN}"), None).unwrap();
        assert!(smallest[3] * MIB > machine::limits::LARGE_ENTRY_BYTES_MAX as u64);
        assert_eq!(sizes("", Some(64)).unwrap(), smallest);
        let rejected = sizes(&format!("memory_bytes = {}", BUDGET_BYTES_MIN - 1), None);
        assert!(matches!(
            rejected,
            Err(Error::Limit {
                flag: "memory-bytes",
                ..
            })
        ));
    }
}
