//! Reads rows of the state machine's own tables.

use machine::{ReadError, StateError, StateRead};

use super::{Job, Reader, Readers, ReplySender};

impl Readers {
    /// Runs `read` on the applied state. No entry is applied meanwhile, so it must be short.
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        read: impl Fn(&dyn StateRead) -> Result<T, StateError> + Clone + Send + Sync + 'static,
    ) -> Result<T, ReadError> {
        let job = |reply: ReplySender<T>| {
            let read = read.clone();
            let run = move |reader: &mut Reader| {
                read(&reader.shared.read().state).map_err(|error| ReadError::Unavailable(error.to_string()))
            };
            // The requester may have stopped waiting.
            Job::Inspect(Box::new(move |reader| drop(reply.send(reader.catch_panic(run)))))
        };
        self.dispatch(job).await
    }
}
