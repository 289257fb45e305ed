//! Applies the entries of tiered storage.

use std::sync::Arc;

use super::model::{READY_KEY, Report, Segment, Stage, State, Step, UploadRow};
use crate::log::codec::Codec;
use crate::state::digested_rows::replace_row;
use crate::state::system::TIERING_TABLE;
use crate::{Decision, Index, Machine, Offset, Row, StateError, Stop, World, limits, refused};

impl Machine {
    /// Returns the records of offloaded segments.
    #[must_use]
    pub fn tiering(&self) -> &Arc<State> {
        &self.tiering
    }

    pub(crate) fn step_tiering(&mut self, index: Index, step: Step, world: &mut World<'_>) -> Result<Decision, Stop> {
        match step {
            Step::Begin { segment } => {
                if let Some(reason) = self.unready_voter().or_else(|| self.misplaced(&segment)) {
                    return Ok(refused("offload_rejected", reason));
                }
                if let Some(unfinished) = self.tiering_mut().uploading.remove(&segment.stream) {
                    self.enter_stage(Stage::Retired, &unfinished, world)?;
                }
                let upload = index;
                self.enter_stage(Stage::Uploading, &Segment { upload, ..segment }, world)?;
            }
            Step::Commit { stream, upload } => {
                let begun = self.tiering.uploading.get(&stream).cloned();
                let Some(segment) = begun.filter(|segment| segment.upload == upload) else {
                    let reason = format!("upload {upload} of stream {stream} is not in progress");
                    return Ok(refused("offload_rejected", reason));
                };
                if let Some(reason) = self.unready_voter().or_else(|| self.misplaced(&segment)) {
                    return Ok(refused("offload_rejected", reason));
                }
                self.tiering_mut().uploading.remove(&stream);
                self.enter_stage(Stage::Stored, &segment, world)?;
            }
            Step::Retire => self.retire_uploads(world)?,
            Step::Forget { uploads } => {
                for upload in uploads {
                    if Arc::make_mut(&mut self.tiering_mut().retired).remove(&upload).is_some() {
                        self.write_tiering(&upload.0.to_be_bytes(), None, world)?;
                    }
                }
            }
        }
        Ok(Decision::Done { index })
    }

    pub(crate) fn report_tiering(
        &mut self,
        index: Index,
        report: &Report,
        world: &mut World<'_>,
    ) -> Result<Decision, Stop> {
        let nodes = &self.catalog.cluster.nodes;
        if !nodes.contains_key(&report.node) {
            let reason = format!("node {} is not registered", report.node);
            return Ok(refused("unknown_node", reason));
        }
        let ready = &mut Arc::make_mut(&mut self.tiering).ready;
        ready.retain(|node| *node != report.node && nodes.contains_key(node));
        ready.extend(report.is_ready.then_some(report.node));
        let document = (!ready.is_empty()).then(|| ready.to_bytes());
        self.write_tiering(READY_KEY, document, world)?;
        Ok(Decision::Done { index })
    }

    fn unready_voter(&self) -> Option<String> {
        let node = self.catalog.voters.difference(&self.tiering.ready).next()?;
        let name = self.catalog.node_name(*node);
        Some(format!("voter {name} has not reported that it can read the bucket"))
    }

    /// Returns the reason why `segment` is not the next closed segment of its stream, if there is one.
    fn misplaced(&self, segment: &Segment) -> Option<String> {
        let Segment { stream, base, end, .. } = segment;
        let (start, offloaded_end) = (self.first_needed(stream), self.tiering.offloaded_end(stream));
        let continues = if offloaded_end > start {
            *base == offloaded_end
        } else {
            (*base..*end).contains(&start)
        };
        let is_closed = self.position.streams.get(stream).is_some_and(|next| end < next);
        (!continues || !is_closed || !segment.has_valid_blocks())
            .then(|| format!("events {base} to {end} are not the next closed segment of stream {stream}"))
    }

    /// Returns the start of a stream. A stream that was deleted needs no offset.
    fn first_needed(&self, stream: &str) -> Offset {
        if self.position.streams.contains_key(stream) {
            self.starts.get(stream).copied().unwrap_or_default()
        } else {
            Offset(u64::MAX)
        }
    }

    fn retire_uploads(&mut self, world: &mut World<'_>) -> Result<(), StateError> {
        let unfinished = std::mem::take(&mut self.tiering_mut().uploading);
        let mut retired: Vec<Arc<Segment>> = unfinished.into_values().collect();
        for (stream, segments) in self.tiering.offloaded.clone().iter() {
            let start = self.first_needed(stream);
            let trimmed = segments.partition_point(|segment| segment.end <= start);
            let (gone, rest) = segments.split_at(trimmed.min(limits::PURGE_ROWS_MAX.saturating_sub(retired.len())));
            retired.extend_from_slice(gone);
            if rest.is_empty() {
                Arc::make_mut(&mut self.tiering_mut().offloaded).remove(stream);
            } else if !gone.is_empty() {
                Arc::make_mut(&mut self.tiering_mut().offloaded).insert(stream.clone(), Arc::new(rest.to_vec()));
            }
        }
        let mut retired = retired.iter();
        retired.try_for_each(|segment| self.enter_stage(Stage::Retired, segment, world))
    }

    /// Records the new stage of an upload. The caller has removed the upload from the list of its previous stage.
    fn enter_stage(&mut self, stage: Stage, segment: &Segment, world: &mut World<'_>) -> Result<(), StateError> {
        let (since, segment) = ((self.position.applied.next(), self.position.time), segment.clone());
        let row = UploadRow { stage, since, segment };
        self.write_tiering(&row.segment.upload.0.to_be_bytes(), Some(row.to_bytes()), world)?;
        self.tiering_mut().insert(row);
        Ok(())
    }

    fn write_tiering(&mut self, key: &[u8], value: Option<Vec<u8>>, world: &mut World<'_>) -> Result<(), StateError> {
        let row = value.map(Row::system);
        replace_row(&mut self.position.digest, world.txn, TIERING_TABLE, key, row)
    }

    fn tiering_mut(&mut self) -> &mut State {
        Arc::make_mut(&mut self.tiering)
    }
}
