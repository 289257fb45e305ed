//! Selects the operations of the next entry. Connections take turns, and commands keep their order within their connection
//! and their topic, also if apply defers them (docs/adr/0050).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use machine::ConnectionId;
use machine::kafka::{KafkaError, Operation, OperationResult, Request};
use machine::limits::ENTRY_COMMANDS_MAX;

use super::waiting::Waiting;
use super::window::BATCH_TARGET_BYTES;

/// The limit of entries with commands in flight. Each can use a whole fuel budget ahead of other applications.
const COMMAND_ENTRIES_MAX: usize = 4;

/// The operations that wait for an entry.
#[derive(Default)]
pub(super) struct Turns {
    /// By connection, in the order of arrival. No queue is empty.
    queues: BTreeMap<ConnectionId, VecDeque<Waiting>>,
    /// The keys of `queues`, in the order of their turns.
    ring: VecDeque<ConnectionId>,
    /// The arrival numbers of each topic's queued commands.
    commands: BTreeMap<String, BTreeSet<u64>>,
    /// The topics whose application has used its budget while they had a backlog.
    throttles: BTreeMap<String, Throttle>,
    /// The connections with a batch of which only a part is in flight.
    paused: BTreeSet<ConnectionId>,
    command_entries: usize,
    /// Whether apply defers all commands.
    is_deferring: bool,
    /// The number of queued batches that were proposed before.
    returned: usize,
    bytes: usize,
    arrivals: u64,
    /// The last entry that failed, with the number of arrivals at that time.
    failure: Option<(KafkaError, u64)>,
}

/// Limits a topic to one entry in flight, and to the number of commands that is expected to fit the budget.
struct Throttle {
    allowance: usize,
    is_in_flight: bool,
}

/// The operations of an entry.
#[derive(Default)]
pub(super) struct Selection {
    /// Each with its number of decoded records in the entry.
    operations: Vec<(Waiting, usize)>,
    /// The number of commands, by topic.
    commands: BTreeMap<String, usize>,
    /// Whether the entry begins with [`Operation::ResumeCommands`].
    resumes: bool,
    pub bytes: usize,
    /// The cost of applying the entry, measured in commands.
    pub work: usize,
}

impl Turns {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    /// Returns whether there are commands that may be proposed only in their original term.
    pub fn has_returned(&self) -> bool {
        self.returned > 0
    }

    pub fn push(&mut self, mut waiting: Waiting) {
        self.arrivals += 1;
        waiting.arrival = self.arrivals;
        self.insert(waiting);
    }

    fn insert(&mut self, waiting: Waiting) {
        self.bytes += waiting.client.bytes.num_permits();
        self.returned += usize::from(waiting.progress.is_some());
        if let Some(topic) = waiting.command_topic() {
            self.commands
                .entry(topic.to_owned())
                .or_default()
                .insert(waiting.arrival);
        }
        let queue = self.queues.entry(waiting.connection).or_default();
        if queue.is_empty() {
            self.ring.push_back(waiting.connection);
        }
        queue.insert(queue.partition_point(|other| other.arrival < waiting.arrival), waiting);
    }

    /// Removes a connection's first operation, and gives the connection another turn if it has more.
    fn pop(&mut self, connection: ConnectionId) -> Option<Waiting> {
        let queue = self.queues.get_mut(&connection)?;
        let waiting = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&connection);
        } else {
            self.ring.push_back(connection);
        }
        self.bytes -= waiting.client.bytes.num_permits();
        self.returned -= usize::from(waiting.progress.is_some());
        if let Some(topic) = waiting.command_topic()
            && let Some(arrivals) = self.commands.get_mut(topic)
            && arrivals.remove(&waiting.arrival)
            && arrivals.is_empty()
        {
            self.commands.remove(topic);
        }
        Some(waiting)
    }

    /// Removes the operations of the next entry, and returns its requests. The list is empty if all must wait.
    pub fn take(&mut self) -> (Vec<Request>, Selection) {
        // One position is reserved for the operation that resumes.
        let has_room = |it: &Selection| it.bytes < BATCH_TARGET_BYTES && it.work < ENTRY_COMMANDS_MAX - 1;
        let (mut requests, mut selection) = (Vec::new(), Selection::default());
        // The connections that must wait keep their turns. Another connection's batch can unblock them.
        let (mut blocked, mut taken_before) = (Vec::new(), 0);
        while has_room(&selection) {
            if self.ring.is_empty() && std::mem::replace(&mut taken_before, requests.len()) < requests.len() {
                self.ring.extend(blocked.drain(..));
            }
            let Some(connection) = self.ring.pop_front() else { break };
            let first = self.queues.get(&connection).and_then(VecDeque::front);
            let count = first.and_then(|first| self.admitted(first, &selection));
            let Some((count, mut waiting)) = count.and_then(|count| Some((count, self.pop(connection)?))) else {
                blocked.push(connection);
                continue;
            };
            let left = waiting.records_left().len();
            if count < left {
                self.paused.insert(connection);
            }
            if let Some(topic) = waiting.command_topic() {
                *selection.commands.entry(topic.to_owned()).or_default() += count;
            }
            selection.bytes += waiting.client.bytes.num_permits();
            selection.work += count.max(1);
            requests.extend(waiting.next_request(count));
            selection.operations.push((waiting, count));
        }
        blocked.into_iter().rev().for_each(|it| self.ring.push_front(it));
        if !selection.commands.is_empty() {
            self.start_commands(&mut requests, &mut selection);
        }
        (requests, selection)
    }

    fn start_commands(&mut self, requests: &mut Vec<Request>, selection: &mut Selection) {
        self.command_entries += 1;
        for (topic, throttle) in &mut self.throttles {
            throttle.is_in_flight |= selection.commands.contains_key(topic);
        }
        if std::mem::take(&mut self.is_deferring) {
            selection.resumes = true;
            let (caller, operation) = (None, Operation::ResumeCommands);
            requests.insert(0, Request { caller, operation });
        }
    }

    /// Returns how many decoded records of a connection's first operation fit into the entry, or `None` if it must wait.
    fn admitted(&self, first: &Waiting, selection: &Selection) -> Option<usize> {
        let left = first.records_left().len();
        let Some(topic) = first.command_topic() else {
            return Some(left);
        };
        // The entries in flight are deferred too, and their commands must keep their places.
        let entries_max = if self.is_deferring { 1 } else { COMMAND_ENTRIES_MAX };
        if self.command_entries >= entries_max
            || self.paused.contains(&first.connection)
            || self.commands.get(topic)?.first() != Some(&first.arrival)
        {
            return None;
        }
        let Some(throttle) = self.throttles.get(topic) else {
            return Some(left);
        };
        let taken = selection.commands.get(topic).copied().unwrap_or(0);
        match throttle.allowance.saturating_sub(taken) {
            _ if throttle.is_in_flight => None,
            0 => None,
            free if first.done() > 0 => Some(left.min(free)),
            // Apply validates a batch, and detects its retry, only as a whole.
            free => (taken == 0 || left <= free).then_some(left),
        }
    }

    /// Sends the results of an entry, and queues its remaining commands again. `left` has the deferred ones by position.
    pub fn complete(&mut self, mut selection: Selection, results: Vec<OperationResult>, left: &BTreeMap<u32, u32>) {
        let mut ran: BTreeMap<String, usize> = BTreeMap::new();
        let results = (0..).zip(results).skip(selection.resumes.into());
        for ((mut waiting, count), (position, result)) in selection.operations.drain(..).zip(results) {
            let Some(topic) = waiting.command_topic().map(str::to_owned) else {
                waiting.respond(result);
                continue;
            };
            self.unpause(&waiting, count);
            let deferred = left.get(&position).map_or(0, |left| *left as usize);
            let ran = ran.entry(topic.clone()).or_default();
            *ran += count.saturating_sub(deferred);
            if deferred > 0 && !std::mem::replace(&mut self.is_deferring, true) && *ran > 0 {
                let (allowance, is_in_flight) = (*ran, false);
                self.throttles.insert(
                    topic,
                    Throttle {
                        allowance,
                        is_in_flight,
                    },
                );
            }
            match result.map(|offset| waiting.advance(count.saturating_sub(deferred), offset)) {
                Ok(_) if !waiting.records_left().is_empty() => self.queue_again(waiting),
                result => waiting.respond(result),
            }
        }
        self.end_commands(&selection, left.is_empty());
    }

    fn unpause(&mut self, waiting: &Waiting, count: usize) {
        if count < waiting.records_left().len() {
            self.paused.remove(&waiting.connection);
        }
    }

    fn queue_again(&mut self, waiting: Waiting) {
        match &self.failure {
            // It would overtake a batch of the entry that failed.
            Some((error, arrivals)) if waiting.arrival <= *arrivals => waiting.respond(Err(error.clone())),
            Some(_) | None => self.insert(waiting),
        }
    }

    /// Lets the throttled topics of a finished entry propose again, with a larger allowance if the entry was within its budget.
    fn end_commands(&mut self, selection: &Selection, was_within_budget: bool) {
        self.command_entries -= usize::from(!selection.commands.is_empty());
        for (topic, count) in &selection.commands {
            let Some(throttle) = self.throttles.get_mut(topic) else {
                continue;
            };
            throttle.is_in_flight = false;
            if was_within_budget && *count >= throttle.allowance {
                throttle.allowance *= 2;
            }
            if throttle.allowance > ENTRY_COMMANDS_MAX || !self.commands.contains_key(topic) {
                self.throttles.remove(topic);
            }
        }
    }

    /// Fails an entry's operations. If their clients will retry, also fails the queued batches, which would overtake them.
    pub fn fail(&mut self, mut selection: Selection, error: &KafkaError, is_retried: bool) {
        for (waiting, count) in selection.operations.drain(..) {
            self.unpause(&waiting, count);
            waiting.respond(Err(error.clone()));
        }
        if is_retried {
            self.failure = Some((error.clone(), self.arrivals));
            let mut others = Vec::new();
            while let Some(waiting) = self.ring.pop_front().and_then(|connection| self.pop(connection)) {
                match waiting.batch() {
                    Some(_) => waiting.respond(Err(error.clone())),
                    None => others.push(waiting),
                }
            }
            others.into_iter().for_each(|waiting| self.insert(waiting));
        }
        self.end_commands(&selection, false);
    }
}
