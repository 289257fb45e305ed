//! The members according to a standby's whole log, including the entries that it has not applied.

use std::collections::BTreeSet;

use machine::log::codec::Codec;
use machine::standby::Promotion;
use machine::{Body, Catalog, ChangeSetting, Entry, NodeId, PromotionError, Setting, TimeMs};
use store::log::Log;

use super::{Promoter, refused};
use crate::limits::RECOVERY_READ_BYTES;
use crate::raft::{self, LogTail, Members};
use crate::state::applied_state::AppliedSummary;
use crate::storage::error::StorageError;

#[derive(Debug, Clone)]
pub struct LogView {
    pub tail: LogTail,
    /// The applied catalog, with the later entries about members. It excludes `unapplied`.
    pub catalog: Catalog,
    /// The promotion that an interrupted attempt has written.
    pub unapplied: Option<Promotion>,
    /// The log time of the last entry before any such promotion.
    pub time: TimeMs,
    /// The highest bound on the loss that a leader may be using, in milliseconds.
    pub bound_ms: u64,
}

impl LogView {
    /// Returns the standbys that may take part.
    pub fn standbys(&self) -> &BTreeSet<NodeId> {
        &self.catalog.cluster.standby.nodes
    }

    /// Returns the standbys that `members` lacks, although they have joined according to the applied entries.
    pub fn removed_from(&self, members: &Members) -> BTreeSet<NodeId> {
        let mut joined = self.standbys() & &self.catalog.learners;
        joined.retain(|node| !members.nodes.contains_key(node));
        joined
    }

    fn read(log: &Log, summary: &AppliedSummary, tail: LogTail) -> Result<LogView, StorageError> {
        let mut view = LogView {
            catalog: Catalog::clone(&summary.catalog),
            unapplied: None,
            time: summary.time,
            bound_ms: summary.catalog.setting(Setting::StandbyLagMaxMs).unwrap_or(0),
            tail,
        };
        let mut next = summary.applied.next();
        while next <= view.tail.last.0 {
            let records = log.read(next, view.tail.last.0.next(), RECOVERY_READ_BYTES)?;
            if records.is_empty() {
                break;
            }
            for record in records {
                next = record.index.next();
                if let Some(entry) = raft::entry_of(&record).and_then(|entry| Entry::from_bytes(entry).ok()) {
                    view.time = view.time.max(entry.time);
                    match entry.body.split_requester().1 {
                        Body::PromoteStandbys(promotion) => {
                            view.unapplied = Some(promotion);
                            return Ok(view);
                        }
                        Body::ChangeSetting(ChangeSetting {
                            setting: Setting::StandbyLagMaxMs,
                            value: Some(bound_ms),
                        }) => view.bound_ms = view.bound_ms.max(bound_ms.min(*Setting::StandbyLagMaxMs.range().end())),
                        body => view.catalog.apply_membership_only(record.index, body),
                    }
                }
            }
        }
        Ok(view)
    }
}

impl Promoter {
    pub(super) async fn log_view(&self) -> Result<LogView, PromotionError> {
        let summary = self.applied_state.summary();
        let tail = self.group.log_tail().await.map_err(refused)?;
        let log = self.log.clone();
        let read = self
            .maintenance
            .work("promotion", move || LogView::read(&log, &summary, tail));
        read.await.map_err(refused)
    }
}
