//! Syncs and throttles compactions. fjall's only hook into a compaction is its filter, so this filter keeps every row.

use std::path::PathBuf;
use std::sync::Arc;

use fjall::compaction::filter::{CompactionFilter, CompactionFilterResult, Context, Factory, ItemAccessor, Verdict};

use super::urgency::Urgency;
use crate::limits::FJALL_SEPARATION_BYTES;
use crate::state::throttle::{BACKGROUND_SLOWDOWN, Throttle};
use crate::state::writeback::Writeback;

/// The size that is counted for a row in a blob file, which a compaction may copy.
const BLOB_BYTES_ASSUMED: usize = 16 << 10;

/// The factory of a database's compaction filters.
pub(super) struct CompactionHook {
    pub(super) database: PathBuf,
    pub(super) urgency: Arc<Urgency>,
}

struct Compaction {
    writeback: Writeback,
    throttle: Throttle,
    urgency: Arc<Urgency>,
}

impl Factory for CompactionHook {
    fn name(&self) -> &str {
        "writeback"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(Compaction {
            writeback: Writeback::new(&self.database),
            throttle: Throttle::new(BACKGROUND_SLOWDOWN),
            urgency: self.urgency.clone(),
        })
    }
}

impl CompactionFilter for Compaction {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> CompactionFilterResult {
        // The row's size is unknown without reading it. An estimate that is too large only causes more checks.
        let bytes = if item.is_indirection() {
            BLOB_BYTES_ASSUMED
        } else {
            FJALL_SEPARATION_BYTES as usize
        };
        self.writeback.count(bytes)?;
        if self.urgency.throttles_compactions() {
            self.throttle.count(bytes);
        }
        Ok(Verdict::Keep)
    }
}
