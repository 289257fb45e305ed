//! The node's own reads of the applied state.

use machine::{ReadError, StateError, StateRead, TimeMs};

use super::{Job, Lane, Reader, Readers, ReplySender};

impl Readers {
    /// Runs `read` on the applied rows. It must be short, because point reads use the same threads.
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        read: impl Fn(&dyn StateRead) -> Result<T, StateError> + Clone + Send + Sync + 'static,
    ) -> Result<T, ReadError> {
        self.on_reader(Lane::Short, move |reader| {
            read(&reader.version().1).map_err(|error| ReadError::Unavailable(error.to_string()))
        })
        .await
    }

    /// See [`machine::Machine::timers_free_space`].
    pub(crate) async fn timers_free_space(&self, now: TimeMs) -> bool {
        let predicted = self.on_reader(Lane::Short, move |reader| {
            let shared = reader.shared.read();
            Ok(shared.machine.timers_free_space(&shared.state, now))
        });
        predicted.await.unwrap_or(false)
    }

    pub(super) async fn on_reader<T: Send + 'static>(
        &self,
        lane: Lane,
        run: impl Fn(&mut Reader) -> Result<T, ReadError> + Clone + Send + Sync + 'static,
    ) -> Result<T, ReadError> {
        let job = |reply: ReplySender<T>| {
            let run = run.clone();
            // The requester may have stopped waiting.
            Job::Inspect(lane, Box::new(move |reader| drop(reply.send(reader.catch_panic(run)))))
        };
        self.dispatch(job).await
    }
}
