/// The host that runs an application: the ABI's imports as a trait over raw bytes.
///
/// **A rejected host call does not return.** It is an application error to use a table or stream that the manifest does
/// not declare, to exceed the size limit of a key or document, or to write in a query. Such an error aborts the call
/// and discards all its effects. In a guest, the import traps. A native host unwinds with its own payload type
/// (`std::panic::resume_unwind(Box::new(Payload))`, which does not run the panic hook), and catches it where it called
/// the application. Any other payload is a panic of the application.
pub trait Host {
    /// Reads the document with `key` into `document`, replacing the buffer's contents. Returns `false` if the row does
    /// not exist.
    fn get(&mut self, table: &str, key: &[u8], document: &mut Vec<u8>) -> bool;

    /// Writes a document.
    fn put(&mut self, table: &str, key: &[u8], document: &[u8]);

    /// Deletes a document. Deleting a missing document is not an error.
    fn delete(&mut self, table: &str, key: &[u8]);

    /// Calls `visit` with up to `limit` pairs of key and document, in key order or in reverse. `start` is inclusive.
    /// `end` is exclusive, and `None` means the end of the table. The host may visit fewer pairs than exist, but visits
    /// at least one if the range is not empty and `limit` is not 0.
    fn scan(
        &mut self,
        table: &str,
        start: &[u8],
        end: Option<&[u8]>,
        limit: u32,
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    );

    /// Appends an event to a stream.
    fn emit(&mut self, stream: &str, key: Option<&[u8]>, value: &[u8]);

    /// Returns the entry's log time, in milliseconds since the Unix epoch. It never decreases, and is the same on every
    /// node.
    fn time(&mut self) -> u64;

    /// Returns the entry's log index. A cluster that has taken over from another adds an offset, so that it never decreases.
    fn index(&mut self) -> u64;

    /// Returns the next pseudorandom number. The sequence is seeded by the entry and the command's position in it, so
    /// it is the same on every node. Anyone who can read the log can predict it, so do not use it for secrets.
    fn random(&mut self) -> u64;

    /// Writes a line to the diagnostic log of the program that runs the application, if it has one.
    fn log(&mut self, line: &str) {
        let _ = line;
    }
}
