//! Incremental fetches (KIP-227): a client names only the partitions in which it has moved, and hears only of those that have changed.
//!
//! A session lives and ends with its connection. On a new one the client is told that it is gone, and names everything again.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka::limits::ELEMENTS_MAX;
use kafka::messages::{Fetch, FetchPartition};
use machine::kafka::Code;
use machine::limits::TOPIC_NAME_BYTES_MAX;

#[derive(Default)]
pub(super) struct FetchSession {
    /// 0: there is none, and the partitions are those of one request.
    pub id: i32,
    epoch_next: i32,
    turn_next: u64,
    partitions: BTreeMap<(Arc<str>, u32), Followed>,
}

/// A partition that the client reads.
pub(super) struct Followed {
    pub topic: Arc<str>,
    pub asked: FetchPartition,
    /// Start and end as the client knows them.
    pub told: Option<(i64, i64)>,
    /// The lowest is read first.
    turn: u64,
}

impl FetchSession {
    /// Takes what a request changes. `new_id` is for a session that it opens.
    pub fn update(&mut self, request: &Fetch, new_id: i32) -> Result<(), Code> {
        match request.session_epoch {
            ..=-1 => *self = FetchSession::default(),
            0 => {
                *self = FetchSession {
                    id: new_id,
                    ..Default::default()
                }
            }
            _ if self.id == 0 || self.id != request.session => return Err(Code::FETCH_SESSION_ID_NOT_FOUND),
            epoch if epoch != self.epoch_next => return Err(Code::INVALID_FETCH_SESSION_EPOCH),
            _ => {}
        }
        self.epoch_next = self.epoch_next.checked_add(1).unwrap_or(1);
        for (topic, partitions) in &request.topics {
            // Longer than any that exists is long enough.
            let topic: Arc<str> = topic[..topic.ceil_char_boundary(TOPIC_NAME_BYTES_MAX + 1)].into();
            for asked in partitions {
                // One in which the client has moved goes to the back, so that a full response starves none.
                self.turn_next += 1;
                let followed = Followed {
                    topic: topic.clone(),
                    asked: asked.clone(),
                    told: None,
                    turn: self.turn_next,
                };
                self.partitions.insert((topic.clone(), asked.partition), followed);
            }
        }
        for (topic, partitions) in &request.forgotten {
            let topic: Arc<str> = topic.as_str().into();
            partitions
                .iter()
                .for_each(|partition| drop(self.partitions.remove(&(topic.clone(), *partition))));
        }
        if self.partitions.len() > ELEMENTS_MAX {
            *self = FetchSession::default();
            return Err(Code::FETCH_SESSION_ID_NOT_FOUND);
        }
        Ok(())
    }

    /// In the order in which they are read.
    pub fn in_turn(&mut self) -> Vec<&mut Followed> {
        let mut all: Vec<_> = self.partitions.values_mut().collect();
        all.sort_by_key(|followed| followed.turn);
        all
    }
}
