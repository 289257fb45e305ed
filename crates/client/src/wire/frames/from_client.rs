use bytes::Bytes;

use super::reader::{Reader, put_bytes, put_label, put_option, put_varint};
use super::{FrameError, RawFrame, encode, kind};
use crate::wire::limits;

/// A string whose `Debug` output is redacted.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Secret")
    }
}

/// The client's first frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    /// The lowest protocol version that the client supports.
    pub version_min: u16,
    /// The highest protocol version that the client supports.
    pub version_max: u16,
    /// The expected cluster id, once the client knows it. A server of a different cluster responds with
    /// `wrong_cluster`.
    pub cluster: Option<u64>,
    /// The client's display name.
    pub name: String,
    /// The version of the client's binary, for display only.
    pub binary: String,
    /// The token that authenticates a client without a certificate.
    pub token: Option<Secret>,
}

/// A command's idempotency key, by which the cluster recognizes a retry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdempotencyKey {
    /// The session id.
    pub session: u64,
    /// The command's sequence number in the session, starting at 1.
    pub sequence: u64,
    /// The client has received the replies for all lower sequence numbers, and will never retry them.
    pub settled: u64,
}

/// A request to run a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Submit {
    /// The idempotency key. A request without one is never retried.
    pub claim: Option<IdempotencyKey>,
    /// The application's name.
    pub application: String,
    /// The command's name.
    pub command: String,
    /// The version of the command's payload.
    pub version: u16,
    /// The encoded payload.
    pub payload: Bytes,
}

impl Submit {
    /// Appends the body, which is encoded exactly like a request in a log entry.
    pub fn encode_body(&self, out: &mut Vec<u8>) {
        self.borrowed().encode_body(out);
    }

    fn borrowed(&self) -> SubmitRef<'_> {
        SubmitRef {
            claim: self.claim,
            application: &self.application,
            command: &self.command,
            version: self.version,
            payload: &self.payload,
        }
    }
}

/// A [`Submit`] with borrowed fields.
pub(crate) struct SubmitRef<'a> {
    pub(crate) claim: Option<IdempotencyKey>,
    pub(crate) application: &'a str,
    pub(crate) command: &'a str,
    pub(crate) version: u16,
    pub(crate) payload: &'a [u8],
}

impl SubmitRef<'_> {
    /// Appends the frame to `out`.
    ///
    /// # Errors
    /// Returns [`FrameError::Length`] if the frame is too large. `out` is then unchanged.
    pub(crate) fn encode(&self, correlation: u64, out: &mut Vec<u8>) -> Result<(), FrameError> {
        encode(kind::SUBMIT, correlation, out, |out| self.encode_body(out))
    }

    fn encode_body(&self, out: &mut Vec<u8>) {
        put_option(self.claim.as_ref(), out, |idempotency_key, out| {
            put_varint(idempotency_key.session, out);
            put_varint(idempotency_key.sequence, out);
            put_varint(idempotency_key.settled, out);
        });
        put_bytes(self.application.as_bytes(), out);
        put_bytes(self.command.as_bytes(), out);
        put_varint(self.version.into(), out);
        put_bytes(self.payload, out);
    }
}

/// A read of one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Get {
    /// The application's name.
    pub application: String,
    /// The table's name.
    pub table: String,
    /// The row's key.
    pub key: Bytes,
    /// Whether the node may serve the read from its local state. If `false`, the read reflects every acknowledged
    /// command.
    pub stale: bool,
}

/// A frame from a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FromClient {
    /// Kind 1: the first frame.
    Hello(Hello),
    /// Kind 3: a command.
    Submit(Submit),
    /// Kind 4: a request to open a session.
    OpenSession,
    /// Kind 8: a read of one row.
    Get(Get),
}

impl FromClient {
    /// Appends the frame to `out`.
    ///
    /// # Errors
    /// Returns [`FrameError::Length`] if the frame is too large. `out` is then unchanged.
    pub fn encode(&self, correlation: u64, out: &mut Vec<u8>) -> Result<(), FrameError> {
        match self {
            FromClient::Hello(hello) => encode(kind::HELLO, correlation, out, |out| {
                put_varint(hello.version_min.into(), out);
                put_varint(hello.version_max.into(), out);
                put_option(hello.cluster.as_ref(), out, |cluster, out| put_varint(*cluster, out));
                put_label(&hello.name, out);
                put_label(&hello.binary, out);
                // Nodes of earlier releases ignore this trailing field.
                if let Some(token) = &hello.token {
                    put_option(Some(token), out, |token, out| put_bytes(token.0.as_bytes(), out));
                }
            }),
            FromClient::Submit(submit) => submit.borrowed().encode(correlation, out),
            FromClient::OpenSession => encode(kind::OPEN_SESSION, correlation, out, |_| {}),
            FromClient::Get(get) => encode(kind::GET, correlation, out, |out| {
                put_bytes(get.application.as_bytes(), out);
                put_bytes(get.table.as_bytes(), out);
                put_bytes(&get.key, out);
                put_varint(get.stale.into(), out);
            }),
        }
    }

    /// Decodes the body of a frame.
    ///
    /// # Errors
    /// See [`FrameError`].
    pub fn decode(frame: &RawFrame) -> Result<Self, FrameError> {
        let mut reader = Reader::new(frame);
        let decoded = match frame.kind {
            kind::HELLO => {
                return Ok(FromClient::Hello(Hello {
                    version_min: reader.u16()?,
                    version_max: reader.u16()?,
                    cluster: reader.option(Reader::varint)?,
                    name: reader.name()?,
                    binary: reader.name()?,
                    token: if reader.is_at_end() {
                        None
                    } else {
                        reader
                            .option(|reader| reader.text(limits::TOKEN_BYTES_MAX))?
                            .map(Secret)
                    },
                }));
            }
            kind::SUBMIT => FromClient::Submit(Submit {
                claim: reader.option(|reader| {
                    Ok(IdempotencyKey {
                        session: reader.varint()?,
                        sequence: reader.varint()?,
                        settled: reader.varint()?,
                    })
                })?,
                application: reader.name()?,
                command: reader.name()?,
                version: reader.u16()?,
                payload: reader.bytes()?,
            }),
            kind::OPEN_SESSION => FromClient::OpenSession,
            kind::GET => FromClient::Get(Get {
                application: reader.name()?,
                table: reader.name()?,
                key: reader.bytes()?,
                stale: reader.flag()?,
            }),
            other => return Err(FrameError::Kind(other)),
        };
        reader.end()?;
        Ok(decoded)
    }
}
