//! Builds the target state from one snapshot, and continues the work of an interrupted restore.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use machine::{Machine, record};
use store::state::files::Origin;
use store::state::{Backend, State, StateOptions};

use super::download::{self, Downloader};
use super::later_entries::LaterEntries;
use super::roll_forward::{self, Reached};
use super::{Plan, Request};
use crate::backup::{Bucket, Error, SnapshotName, notes};
use crate::lifecycle::restore::events::{Events, Losses, fill_gaps};
use crate::lifecycle::restore::{RESTORE_STAGING, RestoreError, RestoreEvent, load_rows};
use crate::members::recovery::OpenBackend;
use crate::storage::error::StorageError;
use crate::tiering::LostEvents;

const JOURNAL_BYTES_MAX: usize = 64 << 20;

/// The origin of the state and streams in the data directory. Its file exists only while they form a valid checkpoint.
#[derive(Clone)]
struct Journal {
    /// The key of the snapshot.
    snapshot: String,
    placeholders: Vec<LostEvents>,
    ignores_digests: bool,
    /// The comparisons of the completed replays, as in [`Reached::digests`].
    digests: (u64, u64),
}
record!(Journal {
    snapshot,
    placeholders,
    ignores_digests,
    digests
});

/// The target state, before it becomes a new cluster.
pub(super) struct Built {
    pub backend: Arc<dyn Backend>,
    pub reached: Reached,
    pub later: LaterEntries,
    pub losses: Losses,
}

pub(super) struct Builder<'a> {
    bucket: &'a Bucket,
    open_backend: OpenBackend<'a>,
    request: &'a Request<'a>,
    journal: Option<Journal>,
    /// Whether the journal is that of an earlier run.
    is_resumed: bool,
    lost_segments: BTreeSet<u128>,
    pub events: Events<'a>,
}

/// Returns whether the files of an earlier run can have caused an error. An unreadable row also stops the replay.
fn may_be_local_damage(error: &Error) -> bool {
    matches!(error, Error::Replay(_)) || matches!(error, Error::Storage(error) if error.is_damage())
}

fn journal_path(request: &Request<'_>) -> PathBuf {
    request.data.join(RESTORE_STAGING).join("journal")
}

impl<'a> Builder<'a> {
    pub fn new(
        bucket: &'a Bucket,
        open_backend: OpenBackend<'a>,
        request: &'a Request<'a>,
    ) -> Result<Builder<'a>, Error> {
        let (environment, Request { data, options, .. }) = (bucket.environment(), *request);
        environment.disk.create_dir_all(&data.join(RESTORE_STAGING))?;
        let events = Events::new(
            environment,
            data,
            request.plan.history.cluster,
            Some(bucket.store()),
            options,
        )?;
        let saved = environment
            .disk
            .read_whole(&journal_path(request), JOURNAL_BYTES_MAX)
            .ok();
        let journal = saved
            .and_then(|bytes| notes::decode::<Journal>(&bytes))
            .filter(|it| !it.ignores_digests);
        Ok(Builder {
            bucket,
            open_backend,
            request,
            is_resumed: journal.is_some(),
            journal,
            lost_segments: BTreeSet::new(),
            events,
        })
    }

    pub fn notify(&self, text: String) {
        (self.request.options.on_event)(RestoreEvent::Notice(text));
    }

    fn downloads(&self) -> PathBuf {
        self.request.data.join(RESTORE_STAGING).join("downloads")
    }

    /// Returns whether an earlier attempt has left any work for `snapshot`.
    pub fn has_begun(&self, snapshot: SnapshotName) -> bool {
        let path = self.downloads().join(snapshot.to_string());
        self.has_loaded(snapshot) || self.bucket.environment().disk.exists(&path).unwrap_or(false)
    }

    /// Returns whether the data directory has a state that was built from `snapshot`.
    fn has_loaded(&self, snapshot: SnapshotName) -> bool {
        self.journal
            .as_ref()
            .is_some_and(|it| it.snapshot == snapshot.key(self.request.plan.history))
    }

    /// Returns whether a restore from `snapshot` may have some of the `lost` events, in its segments or in the log after it.
    pub async fn may_recover(&self, snapshot: SnapshotName, lost: &[LostEvents]) -> Result<bool, Error> {
        let header = self.bucket.header(self.request.plan.history, snapshot).await?;
        Ok(lost.iter().any(|range| {
            header.streams.get(&range.stream).is_none_or(|extent| {
                let ends = extent.segments.iter().skip(1).map(|next| next.base).chain([extent.end]);
                let mut overlapping = extent
                    .segments
                    .iter()
                    .zip(ends)
                    .filter(|(it, end)| it.base < range.end && range.first < *end);
                extent.end < range.end || overlapping.any(|(segment, _)| !self.lost_segments.contains(&segment.digest))
            })
        }))
    }

    pub async fn build(&mut self, plan: &Plan) -> Result<Built, RestoreError> {
        if self.is_resumed && self.has_loaded(plan.snapshot) {
            if !self.has_found_segment(plan).await? {
                match self.build_once(plan).await {
                    Err(RestoreError::Backup(error)) if may_be_local_damage(&error) => {
                        self.notify(format!(
                            "warning: cannot continue ({error}); loading the snapshot again"
                        ));
                    }
                    built => {
                        self.is_resumed = false;
                        return built;
                    }
                }
            }
            self.end_journal()?;
        }
        self.build_once(plan).await
    }

    /// Returns whether the operator has put back a segment for which the journal has a placeholder.
    async fn has_found_segment(&mut self, plan: &Plan) -> Result<bool, Error> {
        let Some(placeholders) = self
            .journal
            .as_ref()
            .map(|it| &it.placeholders)
            .filter(|it| !it.is_empty())
        else {
            return Ok(false);
        };
        let mut header = self.bucket.header(plan.history, plan.snapshot).await?;
        for (stream, extent) in &mut header.streams {
            extent.segments.retain(|segment| {
                placeholders
                    .iter()
                    .any(|it| it.stream == *stream && it.first == segment.base)
            });
        }
        let lost = self
            .downloader(plan)
            .await?
            .segments(&header, &self.downloads())
            .await?;
        self.lost_segments.extend(&lost);
        Ok(lost.len() < placeholders.len())
    }

    async fn downloader(&self, plan: &Plan) -> Result<Downloader<'a>, Error> {
        let names = self.bucket.segments(plan.history).await?.into_keys().collect();
        Ok(Downloader::new(
            self.bucket,
            plan.history,
            plan.snapshot,
            names,
            self.request.options.on_event,
        ))
    }

    async fn build_once(&mut self, plan: &Plan) -> Result<Built, RestoreError> {
        let later = LaterEntries::read(self.bucket, plan, self.request.ignores_digests).await?;
        let (backend, mut journal) = match self.reopen(plan) {
            Some(reopened) => reopened,
            None => self.load(plan).await?,
        };
        self.save(&journal)?;
        let streams = self.request.data.join("streams");
        let mut reached = roll_forward::run(
            self.bucket,
            self.request,
            plan,
            backend.clone(),
            &streams,
            later.skips(),
        )
        .await?;
        journal.digests = (
            journal.digests.0 + reached.digests.0,
            journal.digests.1 + reached.digests.1,
        );
        reached.digests = journal.digests;
        self.save(&journal)?;
        let losses = self.events.gather(&reached.machine, &journal.placeholders).await?;
        Ok(Built {
            backend,
            reached,
            later,
            losses,
        })
    }

    /// Returns the state of an earlier attempt, if it is readable and leads to the target.
    fn reopen(&self, plan: &Plan) -> Option<(Arc<dyn Backend>, Journal)> {
        let journal = self.journal.clone().filter(|_| self.has_loaded(plan.snapshot))?;
        let backend = (self.open_backend)(&self.request.data.join("state")).ok()?;
        let applied = Machine::load(&State::open(backend.clone(), StateOptions::default()))
            .ok()?
            .applied();
        (plan.snapshot.index..=plan.last).contains(&applied).then(|| {
            if self.is_resumed {
                self.notify(format!("continuing after entry {applied}, which is already restored"));
            }
            (
                backend,
                Journal {
                    ignores_digests: self.request.ignores_digests,
                    ..journal
                },
            )
        })
    }

    async fn load(&mut self, plan: &Plan) -> Result<(Arc<dyn Backend>, Journal), Error> {
        let (disk, Request { data, options, .. }) = (&*self.bucket.environment().disk, *self.request);
        let (downloads, state, streams) = (self.downloads(), data.join("state"), data.join("streams"));
        let (mut downloader, key) = (self.downloader(plan).await?, plan.snapshot.key(plan.history));
        self.end_journal()?;
        if disk.exists(&state)? {
            disk.remove_dir_all(&state)?;
        }
        let (path, reader) = downloader.snapshot(&downloads).await?;
        self.lost_segments
            .extend(downloader.segments(reader.header(), &streams).await?);
        let placeholders = fill_gaps(disk, &streams, reader.header(), plan.snapshot.time)?;
        (options.on_event)(RestoreEvent::Progress {
            step: "loading the snapshot",
            done: 0,
            total: 0,
        });
        if let Some(files) = reader.files() {
            files.install(&path, &state, Origin::Link)?;
        }
        let backend = (self.open_backend)(&state)?;
        let loaded = if reader.files().is_none() {
            load_rows(&*backend, reader)
        } else {
            Ok(())
        };
        disk.remove_dir_all(&downloads)?;
        loaded.map_err(|error| match error {
            StorageError::Snapshot(store::snapshot::Error::Damaged { detail, .. }) => Error::damaged(&key, detail),
            error => error.into(),
        })?;
        Ok((
            backend,
            Journal {
                snapshot: key,
                placeholders,
                ignores_digests: self.request.ignores_digests,
                digests: (0, 0),
            },
        ))
    }

    fn save(&mut self, journal: &Journal) -> std::io::Result<()> {
        let disk = &self.bucket.environment().disk;
        disk.sync_dir(self.request.data)?;
        disk.write_whole(
            &journal_path(self.request),
            &notes::encode(self.journal.insert(journal.clone())),
        )
    }

    /// Durably declares that the data directory is no longer a checkpoint of the old cluster.
    pub fn end_journal(&mut self) -> std::io::Result<()> {
        let (disk, path) = (&*self.bucket.environment().disk, journal_path(self.request));
        (self.journal, self.is_resumed) = (None, false);
        download::remove(disk, &path)?;
        store::durable::sync_parent(disk, &path)
    }
}
