use bytes::Bytes;

use super::reader::{Reader, put_bytes, put_detail, put_label, put_option, put_varint};
use super::{FrameError, RawFrame, encode, kind};
use crate::wire::{Code, limits};

/// The server's first frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HelloAnswer {
    /// The negotiated protocol version.
    pub version: u16,
    /// The cluster id.
    pub cluster: u64,
    /// The id of the responding node.
    pub node: u64,
    /// The version of the server's binary, for display only.
    pub binary: String,
    /// The leader's HTTP address (`HOST:PORT`), if a leader is known.
    pub leader_http: Option<String>,
    /// The HTTP addresses (`HOST:PORT`) of the members, up to [`limits::HELLO_ADDRESSES_MAX`].
    pub members_http: Vec<String>,
    /// The cluster's epoch. It starts at 1, and increases with each recovery from a lost quorum.
    pub epoch: u64,
    /// The log index after which acknowledged commands may have been lost in the latest recovery, or 0 if there has
    /// been no recovery.
    pub lost_behind: u64,
}

/// The response to a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    /// The index of the log entry in which the command was applied. A retry returns the original index.
    pub index: u64,
    /// The outcome of the command.
    pub outcome: Outcome,
}

/// The outcome of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// 1: the command was applied. Contains the application's reply.
    Applied(Bytes),
    /// 2: the application refused the command. Nothing was changed.
    Refused(Bytes),
    /// 3: the command could not be run, or trapped. Nothing was changed.
    Failed(Failure),
    /// 4: the session is unknown, or no longer has the result for the sequence number. This attempt was not applied,
    /// but an earlier one may have been.
    SessionExpired,
}

/// The reason why a command failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The error code.
    pub code: Code,
    /// A human-readable description.
    pub detail: String,
}

/// The response to a read of one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The log index that the read reflects.
    pub index: u64,
    /// The row's document in the shape of the active version, or `None` if the row does not exist.
    pub document: Option<Bytes>,
}

/// An error response to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErrorAnswer {
    /// The error code.
    pub code: Code,
    /// A human-readable description of the error, its cause and its remedy.
    pub detail: String,
    /// The leader's HTTP address (`HOST:PORT`), if the client should retry there.
    pub leader_http: Option<String>,
}

/// A frame from a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FromServer {
    /// Kind 2: the first frame.
    HelloAnswer(HelloAnswer),
    /// Kind 5: the response to a Submit.
    Reply(Reply),
    /// Kind 6: the response to an OpenSession, with the session id.
    SessionOpened(u64),
    /// Kind 7: an error instead of the normal response.
    Error(ErrorAnswer),
    /// Kind 9: the response to a Get.
    Row(Row),
}

mod outcome {
    pub(super) const APPLIED: u64 = 1;
    pub(super) const REFUSED: u64 = 2;
    pub(super) const FAILED: u64 = 3;
    pub(super) const SESSION_EXPIRED: u64 = 4;
}

/// Writes the code's number and name, so that a reader that does not know the number can still display the name.
fn put_code(code: Code, out: &mut Vec<u8>) {
    put_varint(code.number().into(), out);
    put_bytes(code.name().as_bytes(), out);
}

fn read_code(reader: &mut Reader<'_>) -> Result<(Code, String), FrameError> {
    let number = reader.u16()?;
    let name = reader.name()?;
    let detail = reader.detail()?;
    Ok(match Code::from_number(number) {
        Some(code) => (code, detail),
        None => (Code::Unrecognised, format!("{name} (code {number}): {detail}")),
    })
}

impl Reply {
    fn encode_body(&self, out: &mut Vec<u8>) {
        put_varint(self.index, out);
        match &self.outcome {
            Outcome::Applied(reply) => {
                put_varint(outcome::APPLIED, out);
                put_bytes(reply, out);
            }
            Outcome::Refused(reply) => {
                put_varint(outcome::REFUSED, out);
                put_bytes(reply, out);
            }
            Outcome::Failed(failure) => {
                put_varint(outcome::FAILED, out);
                put_code(failure.code, out);
                put_detail(&failure.detail, out);
            }
            Outcome::SessionExpired => put_varint(outcome::SESSION_EXPIRED, out),
        }
    }

    fn decode_body(reader: &mut Reader<'_>) -> Result<Self, FrameError> {
        let index = reader.varint()?;
        let outcome = match reader.varint()? {
            outcome::APPLIED => Outcome::Applied(reader.bytes()?),
            outcome::REFUSED => Outcome::Refused(reader.bytes()?),
            outcome::FAILED => {
                let (code, detail) = read_code(reader)?;
                Outcome::Failed(Failure { code, detail })
            }
            outcome::SESSION_EXPIRED => Outcome::SessionExpired,
            _ => return Err(reader.invalid("unknown outcome")),
        };
        Ok(Reply { index, outcome })
    }
}

impl HelloAnswer {
    fn encode_body(&self, out: &mut Vec<u8>) {
        put_varint(self.version.into(), out);
        put_varint(self.cluster, out);
        put_varint(self.node, out);
        put_label(&self.binary, out);
        put_option(self.leader_http.as_ref(), out, |leader, out| {
            put_bytes(leader.as_bytes(), out)
        });
        let members = &self.members_http[..self.members_http.len().min(limits::HELLO_ADDRESSES_MAX)];
        put_varint(members.len() as u64, out);
        for member in members {
            put_bytes(member.as_bytes(), out);
        }
        put_varint(self.epoch, out);
        put_varint(self.lost_behind, out);
    }

    fn decode_body(reader: &mut Reader<'_>) -> Result<Self, FrameError> {
        let version = reader.u16()?;
        let cluster = reader.varint()?;
        let node = reader.varint()?;
        let binary = reader.name()?;
        let leader_http = reader.option(Reader::name)?;
        let count = reader.varint()?;
        if count > limits::HELLO_ADDRESSES_MAX as u64 {
            return Err(reader.invalid("too many addresses"));
        }
        let members_http = (0..count).map(|_| reader.name()).collect::<Result<_, _>>()?;
        // Nodes of the first release send no further fields.
        let (epoch, lost_after) = if reader.is_at_end() {
            (1, 0)
        } else {
            (reader.varint()?, reader.varint()?)
        };
        Ok(HelloAnswer {
            version,
            cluster,
            node,
            binary,
            leader_http,
            members_http,
            epoch,
            lost_behind: lost_after,
        })
    }
}

impl FromServer {
    /// Appends the frame to `out`.
    ///
    /// # Errors
    /// Returns [`FrameError::Length`] if the frame is too large. `out` is then unchanged.
    pub fn encode(&self, correlation: u64, out: &mut Vec<u8>) -> Result<(), FrameError> {
        match self {
            FromServer::HelloAnswer(hello) => {
                encode(kind::HELLO_ANSWER, correlation, out, |out| hello.encode_body(out))
            }
            FromServer::Reply(reply) => encode(kind::REPLY, correlation, out, |out| reply.encode_body(out)),
            FromServer::SessionOpened(session) => {
                encode(kind::SESSION_OPENED, correlation, out, |out| put_varint(*session, out))
            }
            FromServer::Row(row) => encode(kind::ROW, correlation, out, |out| {
                put_varint(row.index, out);
                put_option(row.document.as_ref(), out, |document, out| put_bytes(document, out));
            }),
            FromServer::Error(error) => encode(kind::ERROR, correlation, out, |out| {
                put_code(error.code, out);
                put_detail(&error.detail, out);
                put_option(error.leader_http.as_ref(), out, |leader, out| {
                    put_bytes(leader.as_bytes(), out)
                });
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
            kind::HELLO_ANSWER => return HelloAnswer::decode_body(&mut reader).map(FromServer::HelloAnswer),
            kind::REPLY => FromServer::Reply(Reply::decode_body(&mut reader)?),
            kind::SESSION_OPENED => FromServer::SessionOpened(reader.varint()?),
            kind::ROW => FromServer::Row(Row {
                index: reader.varint()?,
                document: reader.option(Reader::bytes)?,
            }),
            kind::ERROR => {
                let (code, detail) = read_code(&mut reader)?;
                let leader_http = reader.option(Reader::name)?;
                FromServer::Error(ErrorAnswer {
                    code,
                    detail,
                    leader_http,
                })
            }
            other => return Err(FrameError::Kind(other)),
        };
        reader.end()?;
        Ok(decoded)
    }
}
