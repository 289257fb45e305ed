/// An error in encoding or decoding a frame. After a decoding error, the connection is unusable.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The frame exceeds the size limit, or is shorter than its header.
    #[error(
        "invalid frame length of {bytes} bytes: it must be between {} and {}",
        super::raw::HEADER_BYTES,
        super::super::limits::FRAME_BYTES_MAX
    )]
    Length {
        /// The length of the frame.
        bytes: u64,
    },
    /// The remote side is an HTTP server.
    #[error(
        "received an HTTP response: the address belongs to a proxy or another server, not to a Seachange node; \
             use a node's own address, or configure the proxy for TCP passthrough"
    )]
    Http,
    /// The frame's kind is unknown to this binary, or is not valid in this direction.
    #[error("unexpected frame of kind {0}")]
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
