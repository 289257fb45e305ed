//! The limits and default sizes of this crate.

use std::time::Duration;

/// The default size of a log segment.
pub const LOG_SEGMENT_BYTES: u32 = 16 << 20;
/// The smallest configurable log segment size.
pub const LOG_SEGMENT_BYTES_MIN: u32 = 4 << 10;
/// The smallest log segment that the settings of any release allow.
pub const LOG_SEGMENT_BYTES_RELEASED_MIN: u32 = 8 << 20;
/// The largest configurable log segment size. Offsets within a segment are 32 bits wide.
pub const LOG_SEGMENT_BYTES_MAX: u32 = 1 << 30;
/// The default size of the log's in-memory cache of recent records.
pub const LOG_CACHE_BYTES: usize = 64 << 20;
/// The size at which the log writer stops adding appends to the current round (a batch that is written with one write
/// and one sync).
pub const LOG_ROUND_BYTES: usize = 16 << 20;
/// The maximum size of a record's payload.
pub const LOG_RECORD_BYTES_MAX: usize = 256 << 20;
/// The maximum total size of the payloads of one append.
pub const LOG_APPEND_BYTES_MAX: usize = 512 << 20;
/// The number of bytes that are zeroed between two syncs when a segment is preallocated. Small steps avoid delaying
/// commits.
pub const LOG_PREPARE_STEP_BYTES: usize = 1 << 20;
/// The size of one write of zeros. Linux caches a larger write as one folio, and later visits each of its blocks for every
/// append and sync.
pub const LOG_PREPARE_WRITE_BYTES: usize = 32 << 10;
/// The duration from which the deletion of a log segment is followed by a pause.
pub const LOG_REMOVAL_SLOW: Duration = Duration::from_millis(10);
/// The longest pause between the deletions of two log segments.
pub const LOG_REMOVAL_PAUSE_MAX: Duration = Duration::from_millis(250);
/// The size of one read from a log segment.
pub const LOG_READ_BYTES: usize = 4 << 20;
/// The duration of a log sync that triggers a warning.
pub const LOG_SYNC_SLOW: Duration = Duration::from_millis(500);
/// The minimum interval between two warnings about slow syncs.
pub const SLOW_WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The default size of the state's row cache, excluding rows that have not yet been written.
pub const STATE_CACHE_BYTES: usize = 192 << 20;
/// The size above which a checkpoint's memory is freed instead of being reused for a later checkpoint.
pub const STATE_SPARE_BYTES_MAX: usize = 64 << 20;
/// The ratio of a layer's sorted rows to its new rows, below which the new rows are merged into the sorted array instead
/// of being inserted into a tree. Copying this many positions costs about as much as one insertion.
pub const STATE_MERGE_RATIO: usize = 128;
/// The minimum length of a run of deleted rows that is cached as a gap, which later scans seek past. A seek costs about
/// as much as stepping over this many rows.
pub const STATE_GAP_ROWS_MIN: u64 = 16;
/// The maximum number of cached gaps per table. Beyond that, the half with the fewest deleted rows is evicted.
pub const STATE_GAPS_MAX: usize = 1024;
/// The number of rows after which a scan stops recording gaps. A long scan is slow in any case.
pub const STATE_SCAN_RECORDED_ROWS: usize = 64;
/// The minimum duration of one fjall iterator step from which the step is assumed to have skipped many deleted rows.
pub const FJALL_STEP_SLOW: Duration = Duration::from_micros(30);
/// The number of steps at the start of a scan that are timed.
pub const FJALL_STEPS_WATCHED: usize = 32;
/// The approximate time that fjall takes to step over one deleted row.
pub const FJALL_STEP_REMOVED: Duration = Duration::from_nanos(100);
/// The default size of fjall's block cache.
pub const FJALL_CACHE_BYTES: u64 = 64 << 20;
/// The approximate memory overhead of a row, in addition to its key and document.
pub const STATE_ROW_OVERHEAD_BYTES: usize = 96;
/// The memory overhead of a row in the read cache: its slot in a half-full hash table, and three small allocations.
pub const STATE_CACHED_ROW_OVERHEAD_BYTES: usize = 224;

/// The default size at which a stream starts a new segment.
pub const STREAM_SEGMENT_BYTES: u64 = 64 << 20;
/// The distance in bytes between two entries of a segment's in-memory index.
pub const STREAM_INDEX_BYTES: u64 = 4 << 10;
/// The distance in bytes between two entries of a closed segment's index file.
pub const STREAM_INDEX_FILE_BYTES: u64 = 64 << 10;
/// The size of one read from a stream segment.
pub const STREAM_READ_BYTES: usize = 1 << 20;
/// The total size of keys and values at which an entry's events continue in a new batch. Replicas must agree on it.
pub const STREAM_BATCH_BYTES: usize = 1 << 20;
/// The maximum declared size of a stream batch. A larger size indicates corruption.
pub const STREAM_BATCH_BYTES_MAX: usize = 1 << 30;

/// The size at which a snapshot starts a new block. A larger row is stored in its own block.
pub const SNAPSHOT_BLOCK_BYTES: usize = 256 << 10;
/// The maximum declared size of a snapshot block. A larger size indicates corruption.
pub const SNAPSHOT_BLOCK_BYTES_MAX: usize = 64 << 20;
/// The number of bytes that a snapshot, a checkpoint or a compaction writes between two syncs. One large sync would delay
/// commits.
pub const BACKGROUND_SYNC_BYTES: u64 = 2 << 20;

/// The maximum size of the `notes` file.
pub const METADATA_BYTES_MAX: usize = 64 << 10;
/// The maximum size of the marker file of a copy for replay.
pub const COPIED_BYTES_MAX: usize = 64 << 10;
/// The maximum size of the identity file.
pub const IDENTITY_BYTES_MAX: usize = 4 << 10;
/// The default number of files that fjall keeps open.
pub const FJALL_FILES_OPEN: usize = 256;
/// The threshold for key-value separation. Rows of at least this size are stored in blob files, so that compaction does
/// not copy them repeatedly.
pub const FJALL_SEPARATION_BYTES: u32 = 1 << 10;
/// The stale fraction of a blob file at which its live rows are rewritten. A higher value uses more disk space, and a
/// lower one writes more. With 4 KiB rows, write throughput was 10% to 25% lower at 0.25 than at 0.5.
pub const FJALL_BLOB_STALE_RATIO: f32 = 0.5;
/// The size of fjall's memtable. It is smaller than a checkpoint, so that between checkpoints, lookups of missing keys
/// are answered by the files' filters instead of by searching a large memtable.
pub const FJALL_MEMTABLE_BYTES: u64 = 8 << 20;
/// The size that fjall's memtable counts for a row, in addition to its key and value.
pub const FJALL_ROW_OVERHEAD_BYTES: usize = 64;
/// The number of uncompacted level-0 files at which checkpoints are no longer written directly as new files. Every read
/// must check each of these files.
pub const FJALL_FILES_MAX: usize = 12;
/// The maximum number of keys in the in-memory filters of level-0 files. The filters then use 5 MB.
pub const FJALL_FILTERED_KEYS_MAX: u64 = 4_000_000;
/// The maximum number of streams that keep their last segment open. Other streams open it for each write, so that
/// partitions cannot exhaust the process's file descriptors.
pub const STREAMS_OPEN_MAX: usize = 256;
