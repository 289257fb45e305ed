//! The limits of the state machine. They affect how entries are applied, so changing a limit requires a new cluster
//! level.

/// The maximum size of a command's payload, and of a reply.
pub const COMMAND_BYTES_MAX: usize = 1 << 20;
/// The maximum size of a row key.
pub const KEY_BYTES_MAX: usize = 1 << 10;
/// The maximum size of a document.
pub const DOCUMENT_BYTES_MAX: usize = 1 << 20;
/// The maximum combined size of an event's key and value.
pub const EVENT_BYTES_MAX: usize = 1 << 20;
/// The maximum total size of one command's writes and events.
pub const EFFECTS_BYTES_MAX: usize = 16 << 20;
/// The maximum length of the name of an application, table, stream, command, node or consumer.
pub const NAME_BYTES_MAX: usize = 64;
/// The maximum length of a principal's or group's name.
pub const PRINCIPAL_BYTES_MAX: usize = 256;
/// The maximum combined length of a principal's name and group names. They are stored in every entry that contains the
/// principal's commands.
pub const CALLER_BYTES_MAX: usize = 8 << 10;
/// The maximum size of the certificate authorities that a cluster trusts in addition to those in its nodes' files.
pub const SECURITY_BYTES_MAX: usize = 64 << 10;
/// The maximum number of revoked certificates.
pub const REVOKED_CERTIFICATES_MAX: usize = 1000;
/// The maximum number of names that are admitted to join a cluster.
pub const ADMITTED_NAMES_MAX: usize = 256;
/// The maximum length of the description of a node's continuous backup settings.
pub const BACKUP_DESCRIPTION_BYTES_MAX: usize = 2048;
/// The maximum size of a cluster's access control configuration.
pub const ACCESS_BYTES_MAX: usize = 1 << 20;
/// The period of log time within which a majority of the voters must each receive a report from their owner that the
/// administrators' credentials are lost. An owner is a local user who can read the voter's data directory.
pub const CLAIM_MS_MAX: u64 = 60 * 60 * 1000;
/// The maximum size of a module.
pub const MODULE_BYTES_MAX: usize = 8 << 20;
/// The size of the module chunk in one entry.
pub const MODULE_CHUNK_BYTES: usize = 256 << 10;
/// The log time for which an unreferenced module is retained after its last chunk was received.
pub const MODULE_IDLE_MS: u64 = 60 * 60 * 1000;
/// The maximum size of an encoded manifest.
pub const MANIFEST_BYTES_MAX: usize = 64 << 10;
/// The maximum number of commands, queries, tables or streams in a manifest. It applies to each list separately.
pub const MANIFEST_ITEMS_MAX: usize = 256;
/// The maximum number of applications in a cluster.
pub const APPLICATIONS_MAX: usize = 256;
/// The highest threshold that a change can set for reverting on refusals. It counts the commands that the new version
/// refuses and the old version would not. Each one is recorded in the catalog.
pub const REFUSALS_MAX: u64 = 10_000;
/// The maximum length of the reason for allowing a change to break clients.
pub const REASON_BYTES_MAX: usize = 1024;
/// The maximum length of a JSON pointer in an index or in an expected rehearsal difference.
pub const POINTER_BYTES_MAX: usize = 256;
/// The maximum number of expected differences in a rehearsal plan.
pub const EXPECTED_MAX: usize = 64;
/// The maximum number of commands that a node runs in one rehearsal window. It skips the remaining commands.
pub const REHEARSED_IN_WINDOW_MAX: u64 = 10_000;
/// The maximum number of rehearsal windows that are waiting for a node's report. Beyond that, the oldest window is
/// discarded.
pub const REHEARSAL_WINDOWS_MAX: usize = 8;
/// The log time after which a node that has not reported the result of its row verification is replaced by another
/// node.
pub const VERIFICATION_MS_MAX: u64 = 60 * 60 * 1000;
/// The log time for which a rehearsal window waits for its nodes' reports.
pub const REHEARSAL_SILENCE_MS: u64 = 30 * 1000;
/// The maximum number of differing commands that a rehearsal retains as samples.
pub const REHEARSAL_SAMPLES_MAX: usize = 16;
/// The maximum length of a sample's description.
pub const SAMPLE_BYTES_MAX: usize = 1024;
/// The maximum length of a stored failure message, such as the cause of an automatic revert.
pub const CAUSE_BYTES_MAX: usize = 4096;
/// The maximum number of rows that one entry deletes during a purge. It is low enough not to delay commands.
pub const PURGE_ROWS_MAX: usize = 1000;
/// The maximum number of rows that one entry scans to convert them to the newest shape.
pub const CONVERT_ROWS_MAX: usize = 256;
/// The approximate limit on the size of the rows that one entry converts, and on the size of the results.
pub const CONVERT_BYTES_MAX: usize = 256 << 10;
/// The default conversion rate, in rows per second.
pub const CONVERSION_RATE_DEFAULT: u64 = 10_000;
/// The highest conversion rate that an operator can set, in rows per second.
pub const CONVERSION_RATE_MAX: u64 = 1_000_000;
/// The maximum number of rows that are retained as samples of failed conversions.
pub const CONVERSION_SAMPLES_MAX: usize = 16;
/// The maximum number of indexes on a table.
pub const INDEXES_OF_TABLE_MAX: usize = 8;
/// The maximum number of moves between the tables of two versions.
pub const MOVES_MAX: usize = 64;
/// The maximum number of steps that a version declares.
pub const STEPS_MAX: usize = 64;
/// The maximum number of rows in a step's group, in either layout.
pub const STEP_GROUP_ROWS_MAX: usize = 1000;
/// The maximum size of the keys and documents in a step's group, and of its lookups.
pub const STEP_GROUP_BYTES_MAX: usize = 2 << 20;
/// The maximum number of different lookups in one call of a step's function.
pub const STEP_LOOKUPS_MAX: usize = 128;
/// The maximum number of groups that a write can change after the switch, because a step's `down` looks up the written row.
pub const STEP_DEPENDENTS_MAX: usize = 1000;
/// The maximum number of aggregates in a conversion of groups, and of fields that select the rows of one.
pub const STEP_AGGREGATES_MAX: usize = 16;
/// The maximum number of fields in an index.
pub const INDEX_FIELDS_MAX: usize = 4;
/// The maximum length of a string that an index can order. All longer strings share one position in the index.
pub const INDEXED_TEXT_BYTES_MAX: usize = KEY_BYTES_MAX;
/// The maximum number of digits in a number that an index can order, excluding leading and trailing zeros.
pub const INDEXED_DIGITS_MAX: usize = 255;
/// The maximum number of distinct elements that one row can have in an index over array elements.
pub const INDEXED_ELEMENTS_MAX: usize = 1000;
/// The maximum total size of the indexed values of those elements. The index's other fields count once for each element.
pub const INDEXED_ELEMENTS_BYTES_MAX: usize = 512 << 10;
/// The maximum size of a version's contract, which consists mostly of programs.
pub const CONTRACT_BYTES_MAX: usize = 64 << 10;
/// The maximum total size of a version's row schemas, which do not count towards [`CONTRACT_BYTES_MAX`].
pub const ROW_SCHEMAS_BYTES_MAX: usize = 128 << 10;
/// The total size of the catalog's row schemas above which a plan cannot add any. The catalog is one row, which must
/// fit into a block of a snapshot.
pub const CATALOG_ROW_SCHEMAS_BYTES_MAX: usize = 8 << 20;
/// The maximum length of the chain of upcasts that converts a command to an accepted version.
pub const UPCASTS_MAX: usize = 8;
/// The maximum number of timers that one entry runs. Further due timers run in the next entry.
pub const TIMERS_OF_ENTRY_MAX: usize = 64;
/// The log time by which a timer is postponed if its application is out of service.
pub const TIMER_PUT_OFF_MS: u64 = 60 * 1000;
/// Milliseconds of log time before the first retry of a failed timer. The delay doubles with each further failure.
pub const TIMER_RETRY_MS_MIN: u64 = 1000;
/// Longest delay between two attempts of a failed timer, in milliseconds of log time.
pub const TIMER_RETRY_MS_MAX: u64 = 60 * 60 * 1000;
/// The maximum number of an application's failed timers that one entry reschedules or cancels.
pub const TIMER_RETRY_BATCH_MAX: usize = 64;
/// The maximum number of an application's pending and failed calls.
pub const CALLS_MAX: u64 = 100_000;
/// The size of an application's pending and failed calls beyond which it cannot request another one.
pub const CALLS_BYTES_MAX: u64 = 256 << 20;
/// The maximum number of calls that one entry updates, retries or cancels.
pub const CALLS_OF_ENTRY_MAX: usize = 256;
/// The maximum length of a call's path and query.
pub const CALL_PATH_BYTES_MAX: usize = 8 << 10;
/// The maximum number of headers that a call sets, and of response headers that it selects.
pub const CALL_HEADERS_MAX: usize = 32;
/// The maximum total size of a call's request headers, and of the response headers in its result.
pub const CALL_HEADER_BYTES_MAX: usize = 8 << 10;
/// The size at which the body of a call's response is truncated.
pub const CALL_RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The longest time between the request for a call and its deadline.
pub const CALL_WITHIN_MS_MAX: u64 = 30 * 24 * 60 * 60 * 1000;
/// The maximum number of commands in an entry.
pub const ENTRY_COMMANDS_MAX: usize = 4096;
/// The maximum size of an entry.
pub const ENTRY_BYTES_MAX: usize = 4 << 20;
/// The maximum number of sessions. Beyond that, the least recently used session is evicted.
pub const SESSIONS_MAX: usize = 10_000;
/// The log time after which an idle session expires.
pub const SESSION_IDLE_MS_MAX: u64 = 30 * 60 * 1000;
/// The maximum span of sequence numbers in one session. Older replies are discarded.
pub const SESSION_WINDOW: u64 = 4096;
/// The maximum size of one session's cached replies. Beyond that, the oldest replies are discarded and the window
/// advances.
pub const SESSION_REPLY_BYTES_MAX: u64 = 4 << 20;
/// The maximum size of all sessions' cached replies. Beyond that, the least recently used session is evicted.
pub const SESSIONS_REPLY_BYTES_MAX: u64 = 256 << 20;
/// The maximum length of a member's zone name.
pub const ZONE_BYTES_MAX: usize = 64;
/// The maximum number of zones that are preferred for the leader.
pub const LEADER_ZONES_MAX: usize = 8;
/// The maximum length of a node's address.
pub const ADDRESS_BYTES_MAX: usize = 256;
/// The maximum number of addresses of a migration's source cluster.
pub const MIGRATION_ADDRESSES_MAX: usize = 64;
/// The maximum number of target rows that a migration derives from one source row.
pub const MAPPED_ROWS_MAX: usize = 256;
/// The maximum number of other rows that a migration looks up for one source row.
pub const LOOKUPS_MAX: usize = 8;
/// The maximum encoded size of a migration's mapping.
pub const MAPPING_BYTES_MAX: usize = 1 << 20;
/// The maximum log time for which a cluster holds requests during a takeover. It is shorter than the clients' request
/// timeout.
pub const FENCE_MS_MAX: u64 = 8 * 1000;
/// The maximum number of other clusters that may take over from this one.
pub const SUCCESSORS_MAX: usize = 64;
/// The size at which a page of a verified migration ends. The row or change that reaches it is included.
pub const SOURCE_PAGE_BYTES: usize = 1 << 20;
/// The largest page size, in rows, that a migration can request.
pub const MIGRATION_PAGE_ROWS_MAX: usize = SCAN_ROWS_MAX;
/// The number of rows that a migration's entry may delete, map again or audit in addition to the rows in its page.
pub const MIGRATION_WORK_ROWS_MAX: usize = 2000;
/// The maximum number of existing rows that one entry adds to a table digest.
pub const DIGEST_BACKFILL_ROWS_MAX: usize = 4096;
/// The approximate size of one batch of the sessions, consumers and timers that are transferred to another cluster.
pub const CLIENT_STATE_PAGE_BYTES: usize = 1 << 20;
/// The maximum size of one session's replies that are transferred to another cluster. The oldest replies are omitted.
pub const CLIENT_STATE_REPLY_BYTES_MAX: u64 = 2 << 20;
/// The maximum number of rows that one scan returns.
pub const SCAN_ROWS_MAX: usize = 10_000;
/// The maximum number of bytes that one scan returns.
pub const SCAN_BYTES_MAX: usize = 4 << 20;
/// The maximum number of members in a cluster.
pub const NODES_MAX: usize = 64;
/// The maximum number of named consumers in a cluster.
pub const CONSUMERS_MAX: usize = 1000;
/// The maximum length of a topic name, as in Kafka. It also applies to consumer group names.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;
/// The maximum total number of partitions of plain topics.
pub const PARTITIONS_MAX: u32 = 10_000;
/// The number of an idempotent producer's recent batches, per partition, whose retries are detected. It equals the
/// number of batches that a producer may have in flight.
pub const PRODUCER_BATCHES_RETAINED: usize = 5;
/// The log time after which an idle producer expires.
pub const PRODUCER_IDLE_MS_MAX: u64 = 24 * 60 * 60 * 1000;
/// The maximum number of consumer groups below level 3.
pub const GROUPS_MAX: usize = 2000;
/// The maximum number of consumer groups that have members, from level 3 on.
pub const ACTIVE_GROUPS_MAX: usize = 10_000;
/// The limit that replaces [`GROUP_BYTES_MAX`] from level 3 on.
pub const LARGE_GROUP_BYTES_MAX: usize = 16 << 20;
/// The limit that replaces [`GROUP_OFFSETS_MAX`] from level 3 on.
pub const TOPIC_OFFSETS_MAX: usize = 250_000;
/// The maximum number of named consumers and group offsets in streams, from level 3 on. Only [`CONSUMERS_MAX`] of them
/// can be named consumers that no group has created.
pub const STREAM_OFFSETS_MAX: usize = 50_000;
/// The maximum size of a Kafka batch below level 3.
pub const KAFKA_BATCH_BYTES_MAX: usize = 3 << 20;
/// The maximum size of a Kafka batch from level 3 on.
pub const LARGE_KAFKA_BATCH_BYTES_MAX: usize = 20 << 20;
/// The maximum size of an entry that can contain a Kafka batch or a whole group, from level 3 on.
pub const LARGE_ENTRY_BYTES_MAX: usize = 24 << 20;
/// The maximum length of a transactional id.
pub const TRANSACTIONAL_ID_BYTES_MAX: usize = 512;
/// The log time after which an unused transactional id expires, as in Kafka.
pub const TRANSACTIONAL_ID_IDLE_MS_MAX: u64 = 7 * 24 * 60 * 60 * 1000;
/// The longest transaction timeout that a producer can request, in milliseconds.
pub const TRANSACTION_MS_MAX: u32 = 60 * 60 * 1000;
/// The maximum encoded size of the offsets in one transaction.
pub const TRANSACTION_OFFSETS_BYTES_MAX: usize = 1 << 20;
/// The maximum number of open transactions.
pub const TRANSACTIONS_OPEN_MAX: usize = 10_000;
/// The maximum number of members in a group.
pub const GROUP_MEMBERS_MAX: usize = 1000;
/// The maximum number of protocols that a member can list.
pub const GROUP_PROTOCOLS_MAX: usize = 16;
/// The maximum encoded size of a group's members, including subscriptions and assignments. New members are accepted
/// only up to half of this size.
pub const GROUP_BYTES_MAX: usize = 1 << 20;
/// The maximum size of the metadata of a group's offsets.
pub const GROUP_METADATA_BYTES_MAX: usize = 1 << 20;
/// The maximum total number of group offsets in partitions of plain topics.
pub const GROUP_OFFSETS_MAX: usize = 50_000;
/// The log time after which a group without members or commits expires.
pub const GROUP_IDLE_MS_MAX: u64 = 7 * 24 * 60 * 60 * 1000;
/// The size of the records at which a page of a topic migration is full. With a last batch of the maximum size, the page
/// still fits in an entry.
pub const TOPIC_PAGE_BYTES: usize = 512 << 10;
/// The maximum number of updates without records in one entry of a topic migration.
pub const TOPIC_UPDATES_MAX: usize = 128;
/// The maximum total size of the replies that one entry writes to `APP.commands.out`. For further replies, only the
/// length is written.
pub const KAFKA_REPLIES_BYTES_MAX: usize = 64 << 20;
/// The maximum number of finished changes that the catalog retains.
pub const CHANGES_RETAINED_MAX: usize = 1000;
/// The maximum number of an application's versions that a revert can restore.
pub const REVERT_TARGETS_MAX: usize = 10;
/// The number of an application's most recent versions that stay in the catalog even if they are unused. Older unused
/// versions are archived.
pub const RECENT_VERSIONS_RETAINED: usize = 10;
/// The fuel limit of one call to `apply`, `query` or `migrate`. The meter charges one unit per instruction.
pub const FUEL_MAX: u64 = 200_000_000;
/// The fuel of one application in one entry from which its remaining commands are deferred. It applies from level 5.
pub const ENTRY_FUEL_BUDGET: u64 = 2 * FUEL_MAX;
/// The maximum call depth of a guest, in units of the meter.
pub const DEPTH_MAX: u64 = 16 << 20;
/// The maximum size of a guest's memory, in pages of 64 KiB.
pub const MEMORY_PAGES_MAX: u32 = 1024;
