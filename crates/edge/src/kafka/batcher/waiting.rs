//! An operation between its arrival and its response.

use environment::channel::{OwnedSemaphorePermit, oneshot};
use machine::ConnectionId;
use machine::kafka::{Code, KafkaError, Operation, OperationResult, Produce, ProducePayload, Record, Request};

/// The recipient of a result, with the capacity that its operation holds until then.
pub(super) struct Client {
    pub response: oneshot::Sender<OperationResult>,
    pub bytes: OwnedSemaphorePermit,
    pub _share: Option<OwnedSemaphorePermit>,
}

pub(in crate::kafka) struct Waiting {
    pub(super) connection: ConnectionId,
    /// The number that the queue has assigned.
    pub(super) arrival: u64,
    pub(super) client: Client,
    /// Proposing takes the request, unless it has commands, which may have to be proposed again.
    pub(super) request: Option<Request>,
    pub(super) is_commands: bool,
    /// `None` until a part of the batch is left after its entry.
    pub(super) progress: Option<Progress>,
}

/// The commands of a batch that have run.
#[derive(Clone, Copy, Default)]
pub(super) struct Progress {
    done: usize,
    /// The offset of the first one's reply.
    base: u64,
}

impl Waiting {
    pub(super) fn batch(&self) -> Option<&Produce> {
        self.request.as_ref()?.operation.batch()
    }

    /// Returns the topic, if this is a batch of commands.
    pub(super) fn command_topic(&self) -> Option<&str> {
        Some(&self.batch().filter(|_| self.is_commands)?.topic)
    }

    pub(super) fn done(&self) -> usize {
        self.progress.map_or(0, |progress| progress.done)
    }

    /// Returns the decoded records that have not been applied.
    pub(super) fn records_left(&self) -> &[Record] {
        match self.batch().map(|produce| &produce.load) {
            Some(ProducePayload::Records { records } | ProducePayload::SizedRecords { records, .. }) => {
                &records[self.done()..]
            }
            Some(ProducePayload::Batch { .. }) | None => &[],
        }
    }

    /// Returns the request for the next entry. A batch that has started contributes `count` commands.
    pub(super) fn next_request(&mut self, count: usize) -> Option<Request> {
        if !self.is_commands {
            return self.request.take();
        }
        let (request, batch) = (self.request.as_ref()?, self.batch()?);
        if self.done() == 0 {
            return Some(request.clone());
        }
        let records = self.records_left()[..count].to_vec();
        let produce = Produce {
            topic: batch.topic.clone(),
            load: ProducePayload::Records { records },
            ..*batch
        };
        let done = self.done() as u32;
        Some(Request {
            caller: request.caller.clone(),
            operation: Operation::ContinueCommands { produce, done },
        })
    }

    /// Records that `count` further commands have run, and returns the offset of the batch's first reply.
    pub(super) fn advance(&mut self, count: usize, offset: u64) -> u64 {
        let progress = self.progress.get_or_insert_default();
        if progress.done == 0 {
            progress.base = offset;
        }
        progress.done += count;
        progress.base
    }

    /// Sends the result. An error must not claim that nothing was applied if a part of the batch was.
    pub(super) fn respond(self, result: OperationResult) {
        let done = self.done();
        let partial = |error: KafkaError| {
            let cause = error.reason.as_deref().or(error.code.name()).unwrap_or_default();
            Code::REQUEST_TIMED_OUT.with_reason(format!(
                "the first {done} commands have run, but not the others: {cause}"
            ))
        };
        let result = if done == 0 { result } else { result.map_err(partial) };
        // The client may have disconnected.
        let _ = self.client.response.send(result);
    }
}
