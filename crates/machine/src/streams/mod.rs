//! Event streams and their named consumers.

pub(crate) mod apply;
pub(crate) mod consumers;

/// Returns whether a stream is a partition of a plain topic. The names of partitions start with a digit, and all other
/// stream names start with a letter.
#[must_use]
pub fn is_partition(stream: &str) -> bool {
    stream.starts_with(|first: char| first.is_ascii_digit())
}
