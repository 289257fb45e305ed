use std::path::PathBuf;

/// An error in reading or writing a file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The file was written by a newer binary.
    #[error(
        "{} is a {what} of format {found}, but this binary supports formats up to {known}: start the newer \
             binary that wrote it",
        file.display()
    )]
    Newer {
        file: PathBuf,
        /// The expected kind of file.
        what: &'static str,
        /// The file's format number.
        found: u32,
        /// The highest supported format number.
        known: u32,
    },
    /// The file's contents are invalid. The remedy depends on whether the file belongs to a node, belongs to a copy, or
    /// is standalone.
    #[error("{} cannot be read as a {what}: {detail}", file.display())]
    Unreadable {
        file: PathBuf,
        /// The expected kind of file.
        what: &'static str,
        /// A description of the problem.
        detail: String,
    },
    /// The file belongs to another node or cluster.
    #[error("{} belongs to {found}, but this is {expected}: the data directory belongs to another node, or files were \
         copied between nodes", file.display())]
    Foreign {
        file: PathBuf,
        /// The file's owner.
        found: String,
        /// The expected owner.
        expected: String,
    },
    /// An I/O error occurred.
    #[error("{}: {detail}", file.display())]
    Disk {
        file: PathBuf,
        /// The operating system's error message.
        detail: String,
    },
}
