//! Node-local limits and timeouts. None of them affects the meaning of the log.

use std::time::Duration;

/// Maximum size of a peer frame: the largest entry plus framing overhead.
pub const PEER_FRAME_BYTES_MAX: usize = 32 << 20;
/// Size of the read buffer for a peer connection.
pub const PEER_INPUT_BYTES: usize = 64 << 10;
/// Maximum number of concurrent connections from peers.
pub const PEER_CONNECTIONS_MAX: usize = 256;
/// Maximum number of connections per host that have not completed the handshake. Further connections are closed.
pub const PEER_HANDSHAKES_MAX: usize = 64;
/// Maximum number of outstanding calls on one peer connection.
pub const PEER_CALLS_MAX: usize = 1024;
/// Maximum number of rebuilds of unreadable data before startup fails.
pub const REBUILDS_MAX: u32 = 3;
/// Timeout for a peer's hello frame.
pub const PEER_HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for connecting to a peer.
pub const PEER_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time without a response after which a second connection to the peer is tried, because the first may have failed
/// silently. The time doubles whenever the new connection also receives no response.
pub const PEER_SILENCE: Duration = Duration::from_millis(200);
/// Upper bound for the doubling of [`PEER_SILENCE`].
pub const PEER_SILENCE_MAX: Duration = Duration::from_secs(5);
/// Time that a call waits for a replacement connection before it falls back to the unresponsive one.
pub const PEER_RENEWAL: Duration = Duration::from_millis(20);
/// Delay before a second, parallel connection attempt. The OS retransmits a lost SYN only after one second.
pub const PEER_CONNECT_RETRY: Duration = Duration::from_millis(200);
/// Initial time that a follower may take to sync entries before its connection is reestablished.
pub const PEER_APPEND_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time that Raft waits for one disk operation. If the wait times out, the node stops.
pub const LOG_STALL_MAX: Duration = Duration::from_secs(30);
/// Minimum timeout for Raft's calls to a standby, which limits the round trip to it.
pub const STANDBY_CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for peer calls other than Raft's.
pub const PEER_CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for an entry that a node proposes through the leader. It allows for several slow syncs.
pub const PEER_PROPOSE_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for a command that is forwarded to the leader. The timeout is long because the original caller has its own
/// timeout.
pub const PEER_SUBMIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum size of a forwarded batch's replies in one frame. The last reply may exceed it.
pub const BATCH_PART_BYTES: usize = 1 << 20;
/// Maximum number of concurrent batches forwarded by other nodes.
pub const BATCHES_MAX: usize = 256;
/// Time for which a batch's last replies are retained for the forwarding node.
pub const BATCH_IDLE_MAX: Duration = Duration::from_secs(600);

/// Read size for a surviving node's log during recovery.
pub const RECOVERY_READ_BYTES: usize = 4 << 20;

/// Fuel limit for one page of downcast events, which is about one second of a reader thread's time.
pub const DOWNCAST_PAGE_FUEL: u64 = 200_000_000;
/// The memory for the most recently downcast events, which all readers share.
pub const DOWNCAST_CACHE_BYTES: usize = 16 << 20;
/// The number of events whose failed conversion a node remembers for its health report.
pub const DOWNCAST_FAILURES_MAX: usize = 64;
/// Maximum number of requests that are queued or awaiting a reply. Beyond it, the node reports that it is overloaded.
pub const REQUESTS_WAITING_MAX: usize = 65_536;
/// Default limit on the total size of the requests that are queued or awaiting a reply.
pub const REQUESTS_WAITING_BYTES_MAX: usize = 256 << 20;
/// Maximum number of entries with commands that are proposed but not yet applied, unless the voters are far apart.
pub const ENTRIES_IN_FLIGHT_MAX: usize = 4;
/// Approximate maximum size of the requests in one entry.
pub const ENTRY_PACK_BYTES: usize = 1 << 20;

/// Maximum number of entries sent to a follower in one frame.
pub const APPEND_ENTRIES_MAX: u64 = 512;
/// Maximum size of the entries in one read from the log.
pub const APPEND_BYTES_MAX: usize = 4 << 20;
/// Maximum size of the entries in one append request, unless it has only one. Each response is proof of progress.
pub const APPEND_REQUEST_BYTES: usize = 512 << 10;
/// Maximum interval between two append requests at which a stream counts as busy. Only a busy stream is delayed.
pub const APPEND_BUSY_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum delay of a new commit index, and of the entries for a follower that the quorum does not need.
pub const APPEND_DELAY_MAX: Duration = Duration::from_millis(4);
/// Number of consecutive acknowledgements of committed entries after which a follower's entries are delayed.
pub const LATE_RESPONSES_MIN: u32 = 3;
/// Number of such acknowledgements after which the follower receives its entries without delay again.
pub const LATE_RESPONSES_MAX: u32 = 64;

/// Default limit on the size of the entries queued in memory for the applier. Further entries are read back from the log.
pub const APPLY_QUEUE_BYTES_MAX: usize = 64 << 20;
/// Maximum number of entries queued in memory for the applier.
pub const APPLY_QUEUE_ENTRIES_MAX: usize = 65_536;
/// Maximum number of entries applied while holding the state lock once.
pub const APPLY_BATCH_MAX: usize = 64;
/// Time for which a follower collects committed entries after it has applied a batch, unless a read waits for them.
pub const APPLY_DELAY_MAX: Duration = Duration::from_millis(4);
/// Retry interval of a parked applier, unless it is woken earlier.
pub const PARK_RETRY: Duration = Duration::from_millis(200);
/// Default size of the dirty rows that triggers a checkpoint.
pub const CHECKPOINT_BYTES: usize = 32 << 20;
/// Number of unsaved offsets that triggers a checkpoint during a takeover. Saving them blocks the applier.
pub const CHECKPOINT_COPIED_OFFSETS: usize = 4096;
/// Multiple of that size at which the applier waits for the checkpoint in progress.
pub const DIRTY_CHECKPOINTS_MAX: usize = 4;
/// Apply time that triggers a checkpoint. It bounds the time for replay after a restart.
pub const CHECKPOINT_APPLYING: Duration = Duration::from_millis(1_500);
/// Interval after which a checkpoint is written if any row is dirty.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(30);

/// Time without contact after which an unresponsive peer is reported as down. It is used only for monitoring.
pub const PEER_SILENT: Duration = Duration::from_secs(1);
/// Checkpoint duration above which a warning is logged.
pub const CHECKPOINT_SLOW: Duration = Duration::from_secs(10);
/// Apply time of one entry above which a warning is logged.
pub const APPLY_SLOW: Duration = Duration::from_millis(500);
/// Minimum interval between overload warnings.
pub const OVERLOAD_WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Number of recent entries whose timings are retained for traces.
pub const ENTRY_TIMES: usize = 1024;

/// Minimum number of threads for short reads, and for queries.
pub const READERS: usize = 2;
/// Maximum number of short reads, and of queries, that wait for a thread.
pub const READS_WAITING_MAX: usize = 4096;

/// Heartbeat interval on a low-latency network, in milliseconds. With higher latency, this and the election timeouts
/// are scaled by the same factor: see [`crate::peer::latency`].
pub const HEARTBEAT_MS: u64 = 50;
/// Minimum election timeout, in milliseconds.
pub const ELECTION_MS_MIN: u64 = 200;
/// Maximum election timeout, in milliseconds.
pub const ELECTION_MS_MAX: u64 = 450;
/// Factor by which the Raft library's call timeout is extended. The library allows only one heartbeat interval, but a
/// later response is still useful because the lease is nine times as long.
pub const CALL_TIMEOUT_FACTOR: u32 = 6;
/// Number of round-trip samples retained per peer. Their median is used.
pub const ROUND_TRIPS: usize = 9;
/// Maximum factor by which heartbeat and election timeouts are scaled. It is reached at a round trip of 500 ms.
pub const TIMEOUT_SCALE_MAX: u32 = 10;
/// Period over which recent elections are counted for the status.
pub const ELECTIONS_WINDOW: Duration = Duration::from_secs(600);
/// Maximum number of recent elections that are retained.
pub const ELECTIONS_MAX: usize = 1000;
/// The leader's lease on a follower whose connections to that leader are refused. It outlasts one lost heartbeat.
pub const SUCCESSION_LEASE: Duration = Duration::from_millis(120);
/// Delay between attempts to connect to a leader whose connection has closed.
pub const SUCCESSION_PROBE_INTERVAL: Duration = Duration::from_millis(10);
/// Number of such attempts between the campaigns of successive voters. They take longer than an election, so that two
/// voters rarely split the vote.
pub const SUCCESSION_TURN_PROBES: usize = 3;
/// Range over which followers stagger their elections after the leader's process has exited, in milliseconds.
pub const SUCCESSION_SPREAD_MS: u64 = 100;
/// Number of such early election attempts before a follower falls back to the normal election timeout.
pub const SUCCESSION_ATTEMPTS: usize = 3;
/// Time for which the leader leaves a rehearsal window open before it opens the next one.
pub const REHEARSAL_WINDOW: Duration = Duration::from_secs(1);
/// Apply backlog, in entries, above which a node leaves the rest of a rehearsal window to other nodes. A lagging node
/// would be slow to take over as leader.
pub const REHEARSAL_BACKLOG_MAX: usize = 1_000;
/// Delay before retrying a failed row verification.
pub const VERIFICATION_RETRY: Duration = Duration::from_secs(5);
/// Interval between row conversion batches at the configured rate.
pub const CONVERSION_STEP: Duration = Duration::from_millis(20);
/// Minimum interval between batches that a change is waiting for, as a multiple of the time to apply the previous batch. It
/// applies only while the node has other work.
pub const FILL_INTERVAL_FACTOR: u32 = 10;
/// Minimum pause between other background batches, as a multiple of the previous batch's duration.
pub const CONVERSION_PAUSE_FACTOR: u32 = 3;
/// Maximum number of migrated rows in one entry.
pub const ARRIVAL_ROWS: usize = 1000;
/// Maximum number of migrated rows in one entry if the application accepts no commands yet. The limit is higher than
/// [`ARRIVAL_ROWS`] because a large entry then delays none of its clients.
pub const ARRIVAL_ROWS_UNSERVED: usize = 4000;
/// Size of the migrated rows at which an entry is full. The last row may exceed it.
pub const ARRIVAL_BYTES: usize = 1 << 20;
/// Timeout for a request to another cluster, after which the failure is reported.
pub const MIGRATION_CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum interval between the entries that only record that a verified migration still matches its source.
pub const MIGRATION_VERDICT_INTERVAL: Duration = Duration::from_secs(1);
/// Poll interval for changes in another cluster.
pub const MIGRATION_FOLLOW_PAUSE: Duration = Duration::from_millis(100);
/// Time for which the source of a takeover may be unresponsive before the takeover is aborted. Once the source is
/// fenced, requests are retried indefinitely.
pub const TAKEOVER_SILENCE_MAX: Duration = Duration::from_secs(10);
/// Maximum replication lag at which a takeover fences the source cluster. The limit grows by a tenth of the time that
/// the takeover has already waited.
pub const TAKEOVER_LAG: Duration = Duration::from_millis(200);
/// Maximum time that a takeover waits for the lag to become small enough.
pub const TAKEOVER_WAIT_MAX: Duration = Duration::from_secs(600);
/// Interval between checks that the source cluster is still fenced.
pub const TAKEOVER_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Number of rows or last events that a takeover reads from the source at the same time.
pub const TAKEOVER_CONCURRENT_READS: usize = 16;
/// Number of expiring rows per table that a takeover reads again before the fence, if the table is copied from a feed.
pub const TAKEOVER_EXPIRIES_MAX: usize = 400 * TAKEOVER_EXPIRIES_FENCED_MAX;
/// Number of such rows per table that a takeover reads again while the source is fenced.
pub const TAKEOVER_EXPIRIES_FENCED_MAX: usize = 256;
/// Delay before a takeover request is retried.
pub const TAKEOVER_PAUSE: Duration = Duration::from_millis(100);
/// Delay before retrying a failed read from another cluster.
pub const MIGRATION_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Poll interval of background tasks, in addition to wake-ups when the applied state changes.
pub const EXECUTOR_INTERVAL: Duration = Duration::from_millis(200);
/// Time for which every member must support the next level before the leader raises it. During this time, an operator
/// can downgrade a node without first placing a hold on the level.
pub const RAISE_LEVEL_AFTER: Duration = Duration::from_secs(600);
/// Time that a starting node waits for the other members to report the last entry that it is known to have stored.
pub const STALE_COPY_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// Time to wait for the members to confirm that they support a level before it is raised.
pub const LEVEL_CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for which a voter may be unresponsive before an upgrade proceeds without it.
pub const ABSENT_AFTER: Duration = Duration::from_secs(5);
/// Interval between polls of the other members' clocks.
pub const CLOCK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which a node samples its own scheduling delay and log sync time.
pub const FITNESS_INTERVAL: Duration = Duration::from_secs(1);
/// Time without a direct client command after which the leader asks the other members whether its client port is
/// reachable.
pub const REACH_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout for connecting to a member's client port. See [`REACH_INTERVAL`].
pub const REACH_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for reading a peer's clock.
pub const CLOCK_CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which a reading of a peer's clock remains valid.
pub const CLOCK_READING_TTL: Duration = Duration::from_secs(10);
/// Clock skew, relative to the majority, above which a warning is logged.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_secs(5);
/// Interval between digest comparisons while members differ. A rebuilt member is seen to match only at the next
/// comparison.
pub const COMPARE_RETRY: Duration = Duration::from_secs(30);
/// Interval between the leader's checks of stream retention.
pub const RETENTION_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between the leader's checks for unused versions and modules.
pub const COLLECTION_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a voter must be unresponsive before a node that joined under its name replaces it.
pub const REPLACE_AFTER: Duration = Duration::from_secs(30);
/// Time for which a learner must stay caught up before it is promoted.
pub const PROMOTE_AFTER: Duration = Duration::from_millis(500);
/// Maximum lag, in entries, at which a learner counts as caught up.
pub const PROMOTE_LAG_MAX: u64 = 64;

/// Default size of the applied entries that triggers a snapshot.
pub const SNAPSHOT_LOG_BYTES: u64 = 256 << 20;
/// Size at which a snapshot counts as large. After a large snapshot, the next one is not due until the log has grown by
/// at least half of that snapshot's size.
pub const SNAPSHOT_LARGE_BYTES: u64 = 64 << 20;
/// Default number of entries retained in the log before the newest snapshot. A node that lags by fewer entries catches
/// up without a snapshot.
pub const LOG_KEEP_ENTRIES: u64 = 10_000;
/// Minimum value of the size limit for the entries retained before the newest snapshot. It equals the size of the
/// smallest log segment, because space is freed in whole segments.
pub const LOG_KEEP_BYTES_MIN: u64 = 8 << 20;
/// Default size limit for the data retained for replay: the snapshot from before a change, and the log after it.
pub const REPLAY_KEEP_BYTES: u64 = 1 << 30;
/// Minimum number of entries purged from the log at a time.
pub const LOG_PURGE_ENTRIES_MIN: u64 = 64;
/// Default interval between scrubs of all data on disk.
pub const SCAN_INTERVAL: Duration = Duration::from_secs(3600);
/// Number of snapshots retained: the newest, and the previous one for downloads that are still in progress.
pub const SNAPSHOTS_RETAINED: usize = 2;
/// Maximum number of older snapshots that are retained while they are being downloaded.
pub const SNAPSHOTS_IN_USE_MAX: usize = 2;
/// Size of a snapshot or segment chunk, which is sent in one frame.
pub const SNAPSHOT_CHUNK_BYTES: usize = 1 << 20;
/// Time after which a request for a snapshot is repeated. The peer continues to create it meanwhile.
pub const SNAPSHOT_CREATE_TIMEOUT: Duration = Duration::from_secs(300);
/// Time for which a peer may send no part of a requested snapshot chunk.
pub const SNAPSHOT_CHUNK_TIMEOUT: Duration = Duration::from_secs(20);
/// Delay before a rebuilding node contacts the other members again.
pub const REBUILD_RETRY: Duration = Duration::from_secs(1);
/// Size of one write batch when a snapshot is installed.
pub const INSTALL_BATCH_BYTES: usize = 8 << 20;
/// Interval at which the leader polls a node that is installing its snapshot.
pub const SNAPSHOT_POLL: Duration = Duration::from_millis(200);
/// Time for which the leader keeps offering the same snapshot to an unreachable node.
pub const SNAPSHOT_OFFER_TIME: Duration = Duration::from_secs(60);
/// Time that a node waits for its registration to be applied locally before it registers again.
pub const ANNOUNCE_RETRY: Duration = Duration::from_secs(2);
/// Poll interval of the maintenance tasks.
pub const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(500);

/// Default free disk space below which the node rejects writes.
pub const DISK_RESERVE_BYTES: u64 = 256 << 20;
/// Free disk space that a node needs in order to start. With less, it waits.
pub const DISK_START_BYTES_MIN: u64 = 16 << 20;
/// Maximum size of an entry that may use the disk reserve because it frees space or ends a change.
pub const RESERVE_ENTRY_BYTES_MAX: usize = 64 << 10;

/// Number of rows that replay loads at a time from a snapshot or a forked state machine.
pub const REPLAY_LOAD_ROWS: usize = 4096;
/// Maximum size of a recording.
pub const RECORDING_BYTES_MAX: usize = 64 << 20;
/// Buffer size with which replay copies a node's state files in order to read its checkpoint.
pub const REPLAY_COPY_BYTES: usize = 1 << 20;

/// Maximum size of one page of entries when a client copies the log for offline replay.
pub const COPY_PAGE_BYTES: usize = 1 << 20;
/// Maximum number of entries in one page when a client copies the log for offline replay.
pub const COPY_PAGE_ENTRIES: u64 = 4096;
/// Time without a request after which a copy for offline replay expires.
pub const COPY_IDLE: Duration = Duration::from_secs(30);
/// Minimum interval between a node's readiness reports for a planned TLS change.
pub const SECURITY_REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Number of terms whose first committed entry a node remembers.
pub const TERMS_RETAINED: usize = 1024;
/// Number of terms that a recovery skips, so that the survivor's term exceeds any term of a lost member.
pub const SKIPPED_TERMS: u64 = 1000;
