//! Reads of documents, queries, and their consistency levels.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Pending;
use crate::calls::model::rows::{ListRequest, Page};
use crate::migration::model::journal::{PageRequest, SourcePage};
use crate::migration::model::topics::{TopicPage, TopicPageRequest};
use crate::tables::model::remainders::listing;
use crate::{Catalog, ClientStateRow, ClusterId, Failure, Index, Offset, Removed, TimeMs, Usage, record};

/// A read request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Read {
    /// One document.
    Get {
        /// The application's name.
        application: String,
        /// The table's name.
        table: String,
        /// The key.
        key: Bytes,
    },
    /// A range of documents in key order.
    Scan {
        /// The application's name.
        application: String,
        /// The name of a table, or of an index ([`crate::name_of`]). For an index, the bounds are JSON objects and the
        /// returned keys are index positions ([`crate::row_key`]).
        table: String,
        /// The inclusive start key.
        start: Bytes,
        /// The exclusive end key, or `None` for the end of the table.
        end: Option<Bytes>,
        /// The maximum number of rows to return.
        limit: usize,
        /// Whether to scan in descending order.
        reverse: bool,
    },
    /// The layout in which a table's feed is served, and some of its documents in that layout.
    Feed {
        /// The application's name.
        application: String,
        /// The table's name.
        table: String,
        /// The index of the entry that enabled the feed. If it is given, the read fails once the feed has restarted.
        since: Option<Index>,
        /// The keys and rows to convert, as the feed has recorded them.
        written: Vec<(Bytes, crate::Row)>,
    },
    /// A [`Read::Get`], [`Read::Scan`] or [`Read::Feed`] in the layout of a named version.
    InLayout { read: Box<Read>, layout: ExpectedLayout },
    /// An empty document if the request key with this id is stored. It fails if the key is new and would be rejected.
    RequestKey { id: u128, holder: u64 },
    /// The counts of the commands that an application's clients have sent.
    Usage {
        /// The application's name.
        application: String,
    },
    /// The values that conversions and moves have retained. The caller must check the permissions for their tables.
    Remainders {
        /// The application's name.
        application: String,
        request: listing::Request,
    },
    /// The rows that an import would reject, as pairs of a row's cursor and the reason. Each row is checked separately.
    FailedImports {
        /// The application's name.
        application: String,
        table: crate::MigrationTable,
        rows: Vec<crate::ImportedRow>,
    },
    /// A query that runs application code.
    Query {
        /// The application's name.
        application: String,
        /// The query's name.
        query: String,
        payload: Bytes,
    },
    /// A query that can also read one table that the active version has dropped. Clients cannot request it.
    QueryWithRetainedTable {
        /// The application's name.
        application: String,
        /// The query's name.
        query: String,
        payload: Bytes,
        /// The table's name. If it is not a retained table, this is an ordinary query.
        table: String,
        /// The shape in which the query reads the table.
        shape: crate::Shape,
    },
}

/// The version whose layout a read expects, and the principal that reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpectedLayout {
    pub version: crate::Version,
    pub caller: Option<crate::Caller>,
}

/// The consistency level of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consistency {
    /// The read reflects every command that was acknowledged before the read began.
    Linearizable,
    /// The read reflects the entries that this node has applied.
    Stale,
}

/// The result of a read, with the index that it reflects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadResponse {
    /// The applied index at which the read ran.
    pub index: Index,
    pub value: ReadValue,
}

/// The value that a read returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadValue {
    /// The result of a get.
    Document(Option<Bytes>),
    /// The result of a scan.
    Pairs {
        /// The keys and documents, in the requested order.
        pairs: Vec<(Bytes, Bytes)>,
        /// Whether the scan ended at its limit.
        more: bool,
    },
    /// The result of [`Read::Feed`].
    Feed {
        shape: crate::Shape,
        /// Whether any row of the table has had an expiry time.
        has_expiry: bool,
        /// The documents of the first rows. There is at least one, unless the request had no rows.
        documents: Vec<Bytes>,
    },
    /// The command counts, by command and version.
    Usage(Vec<Usage>),
    /// The result of [`Read::Remainders`].
    Remainders(Box<listing::Page>),
    /// The application's reply to a query.
    Reply(Bytes),
    /// The application's refusal of a query.
    Refused(Bytes),
}

/// Formats an optional reason in parentheses.
fn reason_suffix(reason: &str) -> String {
    match reason {
        "" => String::new(),
        reason => format!(" ({reason})"),
    }
}

/// The reason why a read failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The application does not exist.
    #[error("application {0:?} does not exist")]
    UnknownApplication(String),
    /// The application has been removed.
    #[error(
        "application {application:?} was removed by entry {}{}. Its data is retained until it is purged: reinstall it \
         (seachange app install) to serve that data again",
        removed.index,
        reason_suffix(&removed.reason)
    )]
    ApplicationRemoved {
        application: String,
        /// The time and reason of the removal.
        removed: Removed,
    },
    /// The active version has no such table.
    #[error("application {application:?} has no table {table:?}")]
    UnknownTable { application: String, table: String },
    /// Neither the active version nor the revert target has the expected layout.
    #[error(
        "the layout that {name:?} has in version {version} is not available, because version {active} is active and \
         has another one: update the client to version {active}"
    )]
    LayoutUnavailable {
        name: String,
        version: crate::Version,
        active: crate::Version,
    },
    /// The caller may not read a table that supplies the data of the expected layout.
    #[error(
        "the requested layout has data of table {table:?}, and requires the permission `read {application} {table}`"
    )]
    SourceDenied { application: String, table: String },
    /// The table has no such index.
    #[error(
        "table {table:?} has no index {index:?}: {}",
        if known.is_empty() { "it has no indexes".to_owned() } else { format!("its indexes are {}", known.join(", ")) }
    )]
    UnknownIndex {
        table: String,
        /// The requested index.
        index: String,
        /// The names of the table's indexes.
        known: Vec<String>,
    },
    /// The active version has no such query.
    #[error("application {application:?} has no query {query:?}")]
    UnknownQuery { application: String, query: String },
    /// No such stream.
    #[error("stream {0:?} does not exist")]
    UnknownStream(String),
    /// The stream is a partition of a plain topic, which holds Kafka records rather than events.
    #[error("{0:?} is a partition of a Kafka topic, not an event stream: read it with a Kafka client such as kcat")]
    Partition(String),
    /// This node's data on disk is corrupt.
    #[error("this node's data is damaged: {0}")]
    Damaged(String),
    /// This node has no such snapshot, or the snapshot has no such file.
    #[error("{0}")]
    UnknownSnapshot(String),
    /// Another client is copying this node's log.
    #[error("{0}")]
    CopyInProgress(String),
    /// The copy is not in progress on this node. It has ended or timed out.
    #[error("that copy is not in progress on this node")]
    UnknownCopy,
    /// The entry has been purged from the log.
    #[error("entry {requested} has been purged from this node's log, which starts at entry {first}")]
    EntriesPurged {
        /// The requested index.
        requested: Index,
        /// The first index of the log.
        first: Index,
    },
    /// An event cannot be downcast to the requested version.
    #[error("event {offset} of stream {stream} cannot be converted to version {version}: {reason}")]
    EventVersionUnserved {
        stream: String,
        /// The event's offset.
        offset: Offset,
        /// The requested version.
        version: u16,
        /// The reason, with advice on what to do.
        reason: String,
    },
    /// The table's feed is disabled, because no client has requested it yet.
    #[error("the feed of table {table:?} is disabled, so its changes are not recorded")]
    FeedOff { table: String },
    /// The requested changes have been trimmed, or precede the start of the feed.
    #[error("the requested changes of table {table:?} are no longer available")]
    ChangesTrimmed { table: String },
    /// The requested events precede the start of the stream.
    #[error("events of stream {stream:?} before offset {start} have been trimmed")]
    EventsTrimmed {
        stream: String,
        /// The stream's start offset.
        start: Offset,
    },
    /// An operator has accepted the loss of the requested events.
    #[error("the requested events of stream {stream:?} were lost, up to but excluding offset {next}")]
    EventsLost { stream: String, next: Offset },
    /// The application failed while serving the read.
    #[error("the application failed: {}", .0.message())]
    Failed(Failure),
    /// No leader could confirm that the read is linearizable.
    #[error("the read could not be confirmed as linearizable: {0}")]
    Unconfirmed(String),
    /// This node cannot serve the read at the moment.
    #[error("this node cannot serve the read: {0}")]
    Unavailable(String),
}

/// One page of the client state, other than rows and events, that a takeover transfers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ClientStatePage {
    /// The rows, in key order.
    pub rows: Vec<ClientStateRow>,
    /// Whether more rows follow.
    pub more: bool,
    /// The source cluster's log time.
    pub time: TimeMs,
    /// The clusters whose clients the source cluster serves.
    pub predecessors: BTreeSet<ClusterId>,
}
record!(ClientStatePage {
    rows,
    more,
    time,
    predecessors
});

/// Reads, which any node can serve.
pub trait Reads: Send + Sync {
    /// Performs a read at the given consistency level.
    fn read(&self, read: Read, consistency: Consistency) -> Pending<'_, Result<ReadResponse, ReadError>>;
    /// Returns the next page of this node's sessions, consumers and timers, after the given key.
    fn client_state(&self, after: Bytes) -> Pending<'_, Result<ClientStatePage, ReadError>>;
    /// Reads a page of an application's changes and rows for a verified migration, as of this node's applied index.
    fn source_page(&self, application: String, request: PageRequest) -> Pending<'_, Result<SourcePage, ReadError>>;
    /// Reads the state of all plain topics and the requested records, as of this node's applied index.
    fn topic_page(&self, request: TopicPageRequest) -> Pending<'_, Result<TopicPage, ReadError>>;
    /// Reads a page of an application's calls, as of this node's applied index. The default is for implementations that
    /// hold no state.
    fn list_calls(&self, _request: ListRequest) -> Pending<'_, Result<Page, ReadError>> {
        Box::pin(std::future::ready(Ok(Page::default())))
    }

    /// Returns the read views. The default is for implementations that hold no state.
    fn views(&self) -> Option<&dyn super::ReadViews> {
        None
    }

    /// Returns the index that a read starting now must reflect to be linearizable. A quorum confirms the index.
    fn read_index(&self) -> Pending<'_, Result<Index, ReadError>>;
    /// Waits until this node has applied everything that was acknowledged before the call, and returns the applied
    /// index.
    fn fresh(&self) -> Pending<'_, Result<Index, ReadError>>;
    /// Like [`Reads::fresh`], but for a client's linearizable read. It also fails if a promotion of the standbys may have
    /// superseded this node's state, as far as `standby-lag-max-ms` shows that.
    fn read_barrier(&self) -> Pending<'_, Result<Index, ReadError>> {
        self.fresh()
    }
}

impl Catalog {
    /// Returns the error for a read from an application that has no active version.
    #[must_use]
    pub fn inactive_read_error(&self, name: &str) -> ReadError {
        let application = name.to_owned();
        match self.removed.get(name).cloned() {
            Some(removed) => ReadError::ApplicationRemoved { application, removed },
            None => ReadError::UnknownApplication(application),
        }
    }
}
