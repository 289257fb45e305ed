use bytes::Bytes;

use crate::{Code, Failure, Index, Manifest, Shape, StateError, Stop, TimeMs};

/// A call into an application.
#[derive(Debug, Clone, Copy)]
pub enum Call<'a> {
    /// Run a command.
    Apply {
        /// The command's name.
        command: &'a str,
        /// The version of the payload.
        version: u16,
        payload: &'a [u8],
    },
    /// Run a query. The context rejects writes and events.
    Query {
        /// The query's name.
        query: &'a str,
        payload: &'a [u8],
    },
    /// Convert one document to another shape. The call must be pure, so the context rejects all host calls.
    Migrate {
        /// The table's name.
        table: &'a str,
        /// The document's current shape.
        from: Shape,
        /// The requested shape.
        to: Shape,
        /// The row's key.
        key: &'a [u8],
        /// The document in shape `from`.
        document: &'a [u8],
    },
}

/// The outcome of a call. It is the same on every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallOutcome {
    /// A reply, or the migrated document.
    Done(Bytes),
    /// The application refused the call, and gave this reason.
    Refused(Bytes),
    /// The application trapped.
    Trapped(Trap),
}

/// The reason why a guest's call ended abnormally.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trap {
    /// A WebAssembly trap, such as a panic, `unreachable`, a division by zero or an out-of-bounds memory access.
    Guest,
    /// A panic with a message from the application. The message is the same on every node.
    Panic(String),
    /// The guest ran out of fuel.
    Fuel,
    /// The guest exceeded the call depth limit.
    Depth,
    /// The guest made an invalid host call.
    Misuse(Misuse),
    /// The host failed during a host call. This is not the application's fault, and must never become its reply.
    Stop(Stop),
}

/// The error of a host call. It makes the guest trap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Misuse {
    /// The call was invalid. The failure is returned to the client.
    Failed(Failure),
    /// The host failed, either in the disk or in the engine that was converting a row.
    Stop(Stop),
}

impl From<StateError> for Misuse {
    fn from(error: StateError) -> Self {
        Misuse::Stop(error.into())
    }
}

/// A node-local reason why a call could not be made. It must never become the application's reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The code is not yet available on this node. The node must park and retry.
    #[error("{0}")]
    NotReady(String),
    /// The engine failed. The node must stop.
    #[error("the application engine failed: {0}")]
    Engine(String),
}

/// A key with its document.
pub type Pair = (Bytes, Bytes);

/// The host interface that an application uses during one call.
pub trait Context {
    /// Returns the document under `key`, in the shape of the running version.
    ///
    /// # Errors
    /// See [`Misuse`].
    fn get(&mut self, table: &str, key: &[u8]) -> Result<Option<Bytes>, Misuse>;
    /// Writes a document in the shape of the running version.
    ///
    /// # Errors
    /// See [`Misuse`].
    fn put(&mut self, table: &str, key: &[u8], document: &[u8]) -> Result<(), Misuse>;
    /// Removes a document.
    ///
    /// # Errors
    /// See [`Misuse`].
    fn delete(&mut self, table: &str, key: &[u8]) -> Result<(), Misuse>;
    /// Returns at most `limit` pairs in key order, or in descending order if `reverse` is set. `start` is inclusive and
    /// `end` is exclusive. Without `end`, the range extends to the end of the table. The result may be incomplete, but
    /// it is empty only if the range is empty.
    ///
    /// # Errors
    /// See [`Misuse`].
    fn scan(
        &mut self,
        table: &str,
        start: &[u8],
        end: Option<&[u8]>,
        limit: usize,
        reverse: bool,
    ) -> Result<Vec<Pair>, Misuse>;
    /// Appends an event with an optional key to a stream.
    ///
    /// # Errors
    /// See [`Misuse`].
    fn emit(&mut self, stream: &str, key: Option<&[u8]>, value: &[u8]) -> Result<(), Misuse>;
    /// Returns the entry's log time.
    fn time(&self) -> TimeMs;
    /// Returns the entry's index, plus the offset that keeps it from going backwards after a takeover.
    fn index(&self) -> Index;
    /// Returns the entry's index in this cluster's log, for diagnostics.
    fn log_index(&self) -> Index {
        self.index()
    }
    /// Returns the next number of a pseudorandom sequence, which is seeded by the entry's index and the command's
    /// position in the entry.
    fn random(&mut self) -> u64;

    /// Returns a number that clients cannot predict, or else the next one of [`Context::random`].
    fn keyed_random(&mut self) -> u64 {
        self.random()
    }
}

/// Runs the code of applications.
pub trait Applications {
    /// Calls the application. Instances are reused between the calls of one entry, but `Apply` and `Migrate` use
    /// separate instances.
    ///
    /// # Errors
    /// See [`CallError`]. After an error, the effects in `context` must be discarded.
    fn call(
        &mut self,
        manifest: &Manifest,
        code: &Code,
        call: Call<'_>,
        context: &mut dyn Context,
    ) -> Result<CallOutcome, CallError>;

    /// Checks that the code can run now. This is called for every application of an entry before its first command is
    /// applied, so that an entry is never partially applied.
    ///
    /// # Errors
    /// See [`CallError`].
    fn ready(&mut self, manifest: &Manifest, code: &Code) -> Result<(), CallError> {
        let _ = (manifest, code);
        Ok(())
    }

    /// Returns the wrapping sum of the fuel that all calls were charged. The difference across a command is the same on
    /// every node, and counts against the entry's budget.
    fn fuel_charged(&self) -> u64 {
        0
    }

    /// Reports, for monitoring, that a command is about to run.
    fn begin_command(&mut self) {}

    /// Reports a command's outcome, for monitoring. A command that fails before it runs has no [`Self::begin_command`].
    fn end_command(&mut self, _run: crate::CommandRun<'_>) {}

    /// Discards all instances. This is called at the end of each entry and each read.
    fn end_entry(&mut self);
}
