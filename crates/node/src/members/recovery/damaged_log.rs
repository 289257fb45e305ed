//! Opens a survivor's log. If the operator accepts the loss, a damaged log is replaced with its readable entries.

use std::path::{Path, PathBuf};

use environment::Environment;
use machine::Index;
use store::format::{NodeMetadata, metadata, rejoin, terms};
use store::log::{self, Identity, Log, LogOptions};
use store::snapshot::Snapshots;

use super::RecoveryError;
use crate::state::lifecycle::request_log_repair;
use crate::storage::history::Position;
use crate::storage::repair::wait_for;

/// The subdirectory of the log into which the original files are being moved.
const MOVING: &str = "salvage-moving";
/// Its name while the new log is written.
const SOURCE: &str = "salvage-source";

/// The log of a stopped node, whose data directory is locked.
pub(super) struct LogFiles<'a> {
    pub environment: &'a Environment,
    pub data: &'a Path,
    pub identity: Identity,
    /// The index of the state, and a lower bound for its term.
    pub checkpoint: Position,
    /// The generation of the state.
    pub generation: u64,
}

impl LogFiles<'_> {
    /// Returns the log, and whether it may lack entries that the node had acknowledged.
    pub async fn open(&self, mut metadata: NodeMetadata, accepts_damage: bool) -> Result<(Log, bool), RecoveryError> {
        let is_incomplete = metadata.repair.is_some() || metadata.votes_from.is_some();
        if is_incomplete && !accepts_damage {
            return Err(self.rejection("it was being rebuilt from the other members"));
        }
        let reason = match self.open_intact().await? {
            Ok(log) => return Ok((log, is_incomplete)),
            Err(damage) if !accepts_damage => return Err(self.rejection(&damage)),
            Err(damage) => damage,
        };
        // The new log looks intact, so this record must keep the node from voting with it.
        request_log_repair(&mut metadata, &reason);
        metadata::write(&*self.environment.disk, self.data, &metadata)?;
        Ok((self.salvage().await?, true))
    }

    /// Returns a temporary directory. Its name has the generation, so that a rebuild invalidates an interrupted attempt.
    fn temporary(&self, name: &str) -> PathBuf {
        self.data.join(format!("log/{name}-{}", self.generation))
    }

    fn rejection(&self, damage: &str) -> RecoveryError {
        RecoveryError::Rejected(format!(
            "the node in {} may lack entries that it had acknowledged: {damage}. To use its readable entries, run `seachange \
             recover collect` or `seachange restore` with --accept-damaged-log",
            self.data.display()
        ))
    }

    /// Returns the log, or a description of its damage.
    async fn open_intact(&self) -> Result<Result<Log, String>, RecoveryError> {
        let (disk, directory) = (&*self.environment.disk, self.data.join("log"));
        if disk.exists(&self.temporary(MOVING))? || disk.exists(&self.temporary(SOURCE))? {
            return Ok(Err("the repair of its damaged log was interrupted".to_owned()));
        }
        if let Some(damage) =
            log::lost_vote(disk, &directory, self.identity)?.or(log::lost_end(disk, &directory, self.identity)?)
        {
            return Ok(Err(damage));
        }
        let log = match Log::open(self.environment, &directory, self.identity, LogOptions::default()) {
            Err(error) if error.is_damage() => return Ok(Err(error.to_string())),
            opened => opened?.log,
        };
        if log.last().unwrap_or_default().0 < self.checkpoint.0 {
            log.shutdown().await;
            return Ok(Err("the log ends before the state's checkpoint".to_owned()));
        }
        Ok(Ok(log))
    }

    /// Writes a log that continues the checkpoint. After a crash, another call completes the work.
    async fn salvage(&self) -> Result<Log, RecoveryError> {
        let (disk, directory) = (&*self.environment.disk, self.data.join("log"));
        let is_vote_lost = log::lost_vote(disk, &directory, self.identity)?.is_some();
        if is_vote_lost {
            rejoin::begin(disk, self.data, self.identity.node, self.environment.chance.next_u64())?;
        }
        let (moving, source) = (self.temporary(MOVING), self.temporary(SOURCE));
        log::set_aside(disk, &directory, &moving, is_vote_lost)?;
        if disk.exists(&source)? {
            // These files are the output of the interrupted attempt.
            disk.remove_dir_all(&moving)?;
        } else {
            disk.rename(&moving, &source)?;
        }
        disk.sync_dir(&directory)?;
        let salvaged = log::salvage(disk, &source, self.identity, self.checkpoint.0)?;
        let (snapshot, _) = Snapshots::open(self.environment.disk.clone(), &self.data.join("snapshots"))?.newest()?;
        let mut known = terms::read(disk, &source);
        known.extend(
            [self.checkpoint, salvaged.base]
                .into_iter()
                .chain(snapshot.map(|it| (it.index, it.term))),
        );
        let earlier = known.into_iter().filter(|(index, _)| *index <= self.checkpoint.0);
        let term = earlier.map(|(_, term)| term).max().unwrap_or_default();
        let log = Log::open(self.environment, &directory, self.identity, LogOptions::default())?.log;
        if self.checkpoint.0 > Index(0) {
            wait_for(|done| log.purge_through(self.checkpoint.0, term, done)).await?;
        }
        for record in salvaged.records {
            // A failed write also fails the empty append below.
            log.append(vec![record], Box::new(drop));
        }
        wait_for(|done| log.append(Vec::new(), done)).await?;
        let committed = log::saved_commit(disk, &source, self.identity);
        log.save_committed(committed.min(log.last()))?;
        disk.rename(
            &source,
            &directory.join(format!("before-recovery-{}", self.environment.clock.wall_ms())),
        )?;
        disk.sync_dir(&directory)?;
        Ok(log)
    }
}
