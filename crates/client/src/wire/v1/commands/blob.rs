use serde::{Deserialize, Serialize};

/// The response to `POST /v1/apps/{app}/blobs`: a reference to a stored binary value, which a command can include in
/// its payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Blob {
    /// The media type that the uploader specified.
    pub media: String,
    /// The blob's size in bytes.
    pub bytes: u64,
    /// The upload id, which identifies the blob's chunks.
    pub upload: String,
    /// The number of chunks.
    pub pieces: u32,
}
