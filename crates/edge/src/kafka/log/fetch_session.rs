//! Incremental fetch sessions (KIP-227). A request lists only the partitions whose fetch position changed, and a
//! response contains only the partitions that changed.
//!
//! A session lasts as long as its connection. After a reconnect, the client receives `FETCH_SESSION_ID_NOT_FOUND` and
//! sends a full request.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka::limits::ELEMENTS_MAX;
use kafka::messages::{Fetch, FetchPartition, TopicRef};
use machine::kafka::Code;
use machine::limits::TOPIC_NAME_BYTES_MAX;

#[derive(Default)]
pub(in crate::kafka) struct FetchSession {
    /// The session id. 0 means that there is no session, and the partitions belong to a single request.
    pub id: i32,
    epoch_next: i32,
    turn_next: u64,
    partitions: BTreeMap<(Arc<TopicRef>, u32), SessionPartition>,
}

/// A partition that the client reads.
pub(in crate::kafka) struct SessionPartition {
    pub topic: Arc<TopicRef>,
    pub request: FetchPartition,
    /// The start, last stable and end offsets that were last reported to the client.
    pub reported: Option<[i64; 3]>,
    /// The read order. The partition with the lowest value is read first.
    turn: u64,
}

impl FetchSession {
    /// Applies a request's changes to the session. If the request opens a session, that session gets `new_id`.
    pub fn update(&mut self, request: &Fetch, new_id: i32) -> Result<(), Code> {
        // A client that falls back from ids to names, or the reverse, must start a new session.
        let has_id = |topic: &TopicRef| topic.id != kafka::Uuid::default();
        let kinds = self.partitions.keys().next().zip(request.topics.first());
        let changes_kind = kinds.is_some_and(|((known, _), (requested, _))| has_id(known) != has_id(requested));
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
            _ if changes_kind => return Err(Code::FETCH_SESSION_TOPIC_ID_ERROR),
            _ => {}
        }
        self.epoch_next = self.epoch_next.checked_add(1).unwrap_or(1);
        for (topic, partitions) in &request.topics {
            // Truncate the name to bound memory use. The extra byte keeps an overlong name from matching an existing
            // topic.
            let name = topic.name[..topic.name.ceil_char_boundary(TOPIC_NAME_BYTES_MAX + 1)].to_owned();
            let topic = Arc::new(TopicRef { name, id: topic.id });
            for requested in partitions {
                // Move an updated partition to the end of the read order, so that full responses do not starve other
                // partitions.
                self.turn_next += 1;
                let followed = SessionPartition {
                    topic: topic.clone(),
                    request: requested.clone(),
                    reported: None,
                    turn: self.turn_next,
                };
                self.partitions.insert((topic.clone(), requested.partition), followed);
            }
        }
        for (topic, partitions) in &request.forgotten {
            let topic = Arc::new(topic.clone());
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

    /// Returns the partitions in read order.
    pub fn in_read_order(&mut self) -> Vec<&mut SessionPartition> {
        let mut all: Vec<_> = self.partitions.values_mut().collect();
        all.sort_by_key(|followed| followed.turn);
        all
    }
}
