//! Creates a new cluster from a backup. The new cluster has the old cluster's state at one index, but a new cluster id,
//! so that nodes of the old cluster can never join it.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use environment::Environment;
use machine::log::codec::Codec;
use machine::{
    Catalog, ClusterId, Index, LEVEL_MAX, Level, NodeId, RegisterNode, Row, RowSums, Security, StateDigest, StateError,
    TableId, Term, catalog_in, restore_row,
};
use store::format::identity::{self, StoredIdentity};
use store::log::{Identity, Log, LogOptions, Vote};
use store::snapshot::{Header, Reader};
use store::state::{Backend, Error as BackendError, Write};
use store::streams;

use crate::limits::INSTALL_BATCH_BYTES;
use crate::raft::lone_voter_record;
use crate::storage::checkpoint::{MembersRow, node_rows};
use crate::storage::repair::{Bundle, wait_for};

/// The directory in which a restore keeps temporary files, inside the new data directory.
pub const RESTORE_STAGING: &str = "restoring";

const NO_CATALOG: &str =
    "the backup has no readable catalog: it comes from an uninitialized cluster or from a later release";

/// A summary of a completed restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// Id of the new cluster.
    pub cluster: ClusterId,
    /// Id of the cluster that the backup was taken from.
    pub from: ClusterId,
    /// Id of the new cluster's first node.
    pub node: NodeId,
    /// Index of the last entry in the backup.
    pub index: Index,
    /// The digest at that index, which equals the old cluster's.
    pub digest: StateDigest,
    /// Number of restored rows.
    pub rows: u64,
    /// The level of both clusters at that index.
    pub level: Level,
}

/// The settings of the restored cluster.
#[derive(Debug, Clone, Copy)]
pub struct RestoreOptions<'a> {
    /// The name of its first node.
    pub name: &'a str,
    /// Whether it accepts the old cluster's tokens.
    pub keep_tokens: bool,
    /// Whether it starts with the default TLS settings instead of the old cluster's.
    pub reset_tls: bool,
}

/// Returns the catalog in a backup, without writing anything. Blocks.
///
/// # Errors
/// The backup cannot be read, or has no catalog.
pub fn backup_catalog(environment: &Environment, from: &Path) -> Result<Catalog, String> {
    let reader = Reader::open(&*environment.disk, &Bundle::at(from).snapshot).map_err(|error| error.to_string())?;
    let mut found = None;
    let scanned = reader.rows(|table, key, row| {
        found = catalog_in(table, &key, &row);
        // An error is the only way to end the scan early.
        found.as_ref().map_or(Ok(()), |_| Err(Failure(String::new())))
    });
    found.ok_or_else(|| scanned.map_or_else(|Failure(text)| text, |_| NO_CATALOG.to_owned()))
}

/// Creates the data directory of a new cluster's first node from a backup. This call blocks.
///
/// # Errors
/// Fails if the directory is not empty, if the backup is corrupt or incomplete, or on an I/O error.
pub async fn restore(
    environment: &Environment,
    backend: impl Fn(&Path) -> Result<Arc<dyn Backend>, BackendError>,
    from: &Path,
    data: &Path,
    options: RestoreOptions<'_>,
) -> Result<Restored, String> {
    let disk = &*environment.disk;
    let text = |error: std::io::Error| error.to_string();
    let staged = usize::from(disk.exists(&data.join(RESTORE_STAGING)).map_err(text)?);
    if disk.exists(data).map_err(text)? && disk.list(data).map_err(text)?.len() > staged {
        return Err(format!(
            "{} is not empty: restore into a new or empty directory",
            data.display()
        ));
    }
    let bundle = Bundle::at(from);
    let reader = Reader::open(disk, &bundle.snapshot).map_err(|error| error.to_string())?;
    let header = reader.header().clone();
    let absent = streams::missing(disk, &bundle.streams, &header.streams).map_err(|error| error.to_string())?;
    if let Some((stream, segment)) = absent.first() {
        return Err(format!(
            "the backup in {} is incomplete: the segment of stream {stream} that starts at event {} is missing \
                 or damaged",
            from.display(),
            segment.base
        ));
    }
    disk.create_dir_all(data).map_err(text)?;
    let cluster = header.cluster.restored(environment.chance.next_u64());
    let founder = RegisterNode {
        nonce: environment.chance.next_u64(),
        name: options.name.to_owned(),
        // The node registers its addresses when it starts.
        peer_address: String::new(),
        http_address: String::new(),
        level_max: LEVEL_MAX,
        binary: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let backend = backend(&data.join("state")).map_err(|error| error.to_string())?;
    let (node, level, sums) = load(&*backend, reader, &header, cluster, options, &founder)?;
    drop(backend);
    copy_streams(environment, &bundle, &header, data)?;
    begin_log(environment, &header, data, cluster, node).await?;
    let identity = StoredIdentity {
        cluster,
        node,
        nonce: founder.nonce,
        level,
    };
    // Write the identity last, so that an interrupted restore is not a valid data directory.
    identity::write(disk, data, &identity).map_err(|error| error.to_string())?;
    Ok(Restored {
        cluster,
        from: header.cluster,
        node,
        index: header.index,
        digest: header.digest,
        rows: sums.rows,
        level,
    })
}

/// Writes the rows, with the catalog of the new cluster. Returns the first node's id, the level, and the checksums of
/// the rows.
fn load(
    backend: &dyn Backend,
    reader: Reader,
    header: &Header,
    cluster: ClusterId,
    options: RestoreOptions<'_>,
    founder: &RegisterNode,
) -> Result<(NodeId, Level, RowSums), String> {
    let mut batch: Vec<Write> = Vec::new();
    let (mut bytes, mut founded_as, mut sums) = (0, None, RowSums::default());
    let take = |table: TableId, key: bytes::Bytes, mut row: Row| -> Result<(), Failure> {
        if options.reset_tls
            && let Some(mut catalog) = catalog_in(table, &key, &row)
        {
            catalog.cluster.security = Security::default();
            row.document = catalog.to_bytes().into();
        }
        let (row, founded) = restore_row(table, &key, row, (cluster, options.keep_tokens), founder)?;
        founded_as = founded_as.or(founded);
        sums.add(table, &key, &row);
        bytes += key.len() + row.document.len();
        batch.push((table, key, Some(row)));
        if bytes >= INSTALL_BATCH_BYTES {
            bytes = 0;
            backend.write(std::mem::take(&mut batch))?;
        }
        Ok(())
    };
    reader.rows(take).map_err(|Failure(text)| text)?;
    let (node, level) = founded_as.ok_or(NO_CATALOG)?;
    let alone = BTreeMap::from([(node, String::new())]);
    let members =
        lone_voter_record(header.index, header.term, node, alone).ok_or("the backup contains no applied entries")?;
    batch.extend(node_rows(&MembersRow(members).to_bytes(), &sums));
    backend.write(batch).map_err(|error| error.to_string())?;
    Ok((node, level, sums))
}

struct Failure(String);

impl From<store::snapshot::Error> for Failure {
    fn from(error: store::snapshot::Error) -> Failure {
        Failure(error.to_string())
    }
}

impl From<StateError> for Failure {
    fn from(error: StateError) -> Failure {
        Failure(error.to_string())
    }
}

impl From<BackendError> for Failure {
    fn from(error: BackendError) -> Failure {
        Failure(error.to_string())
    }
}

/// Copies the stream segments, so that the backup stays intact.
fn copy_streams(environment: &Environment, bundle: &Bundle, header: &Header, data: &Path) -> Result<(), String> {
    let disk = &*environment.disk;
    let streams_dir = data.join("streams");
    let text = |error: std::io::Error| error.to_string();
    disk.create_dir_all(&streams_dir).map_err(text)?;
    for (stream, extent) in &header.streams {
        let directory = streams_dir.join(stream);
        disk.create_dir_all(&directory).map_err(text)?;
        for segment in &extent.segments {
            let from = disk
                .open(&streams::segment_path(&bundle.streams, stream, segment.base))
                .map_err(text)?;
            let to = disk
                .create_new(&streams::segment_path(&streams_dir, stream, segment.base))
                .map_err(text)?;
            let mut buffer = vec![0; store::limits::STREAM_READ_BYTES];
            let mut at = 0;
            while at < segment.bytes {
                let step = (segment.bytes - at).min(buffer.len() as u64) as usize;
                let read = from.read_at(&mut buffer[..step], at).map_err(text)?;
                if read == 0 {
                    return Err(format!(
                        "a segment of stream {stream} became shorter while it was copied"
                    ));
                }
                to.write_all_at(&buffer[..read], at).map_err(text)?;
                at += read as u64;
            }
            to.sync_data().map_err(text)?;
        }
        disk.sync_dir(&directory).map_err(text)?;
    }
    disk.sync_dir(&streams_dir).map_err(text)
}

/// Creates an empty log that continues after the backup's last entry.
async fn begin_log(
    environment: &Environment,
    header: &Header,
    data: &Path,
    cluster: ClusterId,
    node: NodeId,
) -> Result<(), String> {
    let owner = Identity { cluster, node };
    let opened = Log::open(environment, &data.join("log"), owner, LogOptions::default());
    let log = opened.map_err(|error| error.to_string())?.log;
    let (index, term): (Index, Term) = (header.index, header.term);
    wait_for(|done| log.purge_through(index, term, done)).await?;
    let vote = Vote {
        term,
        node: Some(node),
        committed: false,
    };
    log.save_vote(vote).map_err(|error| error.to_string())?;
    log.shutdown().await;
    Ok(())
}
