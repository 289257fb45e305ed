use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::unknown::UnknownFields;
use crate::{Host, Refusal, Table, json};

/// The virtual table that contains the version's configuration.
pub(crate) const CONFIG: &str = "/config";

/// An application's interface to the host during one call: its tables and streams, the entry's time and index, and
/// random numbers.
pub struct Context<'h> {
    host: &'h mut dyn Host,
    /// A buffer that is reused for all documents and events, to reduce allocations.
    scratch: Vec<u8>,
    unknown: UnknownFields,
}

impl<'h> Context<'h> {
    /// Creates a context for `host`. Only code that runs applications needs this, because an application receives its
    /// context as an argument.
    pub fn new(host: &'h mut dyn Host) -> Self {
        Context::with_scratch(host, Vec::new())
    }

    pub(crate) fn with_scratch(host: &'h mut dyn Host, scratch: Vec<u8>) -> Self {
        Context {
            host,
            scratch,
            unknown: UnknownFields::default(),
        }
    }

    /// Marks the context as read-only.
    #[cfg(target_arch = "wasm32")]
    pub(crate) fn reading(mut self) -> Self {
        self.unknown.reads_only = true;
        self
    }

    #[cfg(target_arch = "wasm32")]
    pub(crate) fn into_scratch(self) -> Vec<u8> {
        self.scratch
    }

    /// Returns the table `name`, with documents of type `T`.
    pub fn table<'c, T>(&'c mut self, name: &'c str) -> Table<'c, T> {
        Table {
            host: &mut *self.host,
            scratch: &mut self.scratch,
            unknown: &mut self.unknown,
            name,
            documents: PhantomData,
        }
    }

    /// Returns the value of `name` in the `[config]` section of the version's manifest, or `None` if it is not set.
    ///
    /// # Errors
    /// Refuses if the value cannot be deserialized as a `T`.
    pub fn config<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, Refusal> {
        if !self.host.get(CONFIG, name.as_bytes(), &mut self.scratch) {
            return Ok(None);
        }
        json::decode(&self.scratch, || format!("{name} in the manifest's [config]")).map(Some)
    }

    /// Appends an event to a stream, as JSON. Events with the same key keep their order wherever they are delivered.
    ///
    /// # Errors
    /// Refuses if the event cannot be serialized as JSON.
    pub fn emit<T: Serialize + ?Sized>(
        &mut self,
        stream: &str,
        key: impl AsRef<[u8]>,
        event: &T,
    ) -> Result<(), Refusal> {
        json::encode(event, &mut self.scratch)?;
        self.host.emit(stream, Some(key.as_ref()), &self.scratch);
        Ok(())
    }

    /// Appends an event without a key to a stream, as JSON.
    ///
    /// # Errors
    /// Refuses if the event cannot be serialized as JSON.
    pub fn emit_unkeyed<T: Serialize + ?Sized>(&mut self, stream: &str, event: &T) -> Result<(), Refusal> {
        json::encode(event, &mut self.scratch)?;
        self.host.emit(stream, None, &self.scratch);
        Ok(())
    }

    /// See [`Host::time`].
    pub fn time_ms(&mut self) -> u64 {
        self.host.time()
    }

    /// See [`Host::index`].
    pub fn index(&mut self) -> u64 {
        self.host.index()
    }

    /// See [`Host::random`].
    pub fn random(&mut self) -> u64 {
        self.host.random()
    }

    /// Writes a line, with the entry's index, to the diagnostic log of each node that runs the call. The line is not
    /// part of the reply or of the state, and a node drops lines if there are too many. `sdk::println!` does the same
    /// without a context.
    pub fn log(&mut self, line: impl AsRef<str>) {
        self.host.log(line.as_ref());
    }

    /// Returns the underlying host, for tables and streams of raw bytes.
    pub fn host(&mut self) -> &mut dyn Host {
        &mut *self.host
    }

    /// Returns a number that clients cannot predict, unless they can read the log or a backup. It requires level 2. Below
    /// level 4, a command receives the predictable numbers of [`Context::random`].
    pub fn keyed_random(&mut self) -> u64 {
        let is_supported = self.host.get(CONFIG, b"/random", &mut self.scratch);
        match self.scratch.first_chunk().filter(|_| is_supported) {
            Some(bytes) => u64::from_le_bytes(*bytes),
            None => self.host.random(),
        }
    }
}
