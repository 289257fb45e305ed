/// An error in encoding or decoding a frame. After a decoding error, the connection is unusable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The frame exceeds the size limit, or is shorter than its header.
    #[error(
        "a frame of {bytes} bytes: it must have between {} and {}",
        super::raw::HEADER_BYTES,
        super::super::limits::FRAME_BYTES_MAX
    )]
    Length {
        /// The length of the frame.
        bytes: u64,
    },
    /// The remote side is an HTTP server.
    #[error(
        "an answer in HTTP: a proxy or another server is at that address, not a node of Seachange; name a node's own address, or \
         have the proxy pass on TCP as it is"
    )]
    Http,
    /// The frame's kind is unknown to this binary, or is not valid in this direction.
    #[error("a frame of kind {0}, which is not taken here")]
    Kind(u8),
    /// The body is not valid for the frame's kind.
    #[error("a frame of kind {kind} is malformed at byte {at} of its body: {what}")]
    Body {
        /// The frame's kind.
        kind: u8,
        /// The byte offset in the body.
        at: usize,
        /// A description of the defect.
        what: &'static str,
    },
}
