//! Frames of the peer protocol. The layout is `length u32, checksum u32 (CRC-32C of the remaining bytes), kind u8, id
//! u48, group u16, body`, with little-endian integers. The first frame in each direction is the handshake, which
//! establishes the protocol version, the cluster and the nodes' ids.
//!
//! `group` is the zero-based number of the Raft group that the frame is for. Currently there is only one group.

use std::io;

use bytes::{Bytes, BytesMut};
use environment::Stream;
use machine::log::codec::{self, Codec, Reader};
use machine::{ClusterId, GroupId, LEVEL_MAX, Level, NodeId, record};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

use crate::limits::PEER_FRAME_BYTES_MAX;

/// The first bytes of a peer connection.
pub const MAGIC: &[u8; 8] = b"SEAPEER1";
/// Lowest protocol version that this binary supports.
pub const VERSION_MIN: u16 = 1;
/// Highest protocol version that this binary supports.
pub const VERSION_MAX: u16 = 1;

/// The kind of a frame. Each variant's comment starts with its number on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// 1: the caller's first frame.
    Hello,
    /// 2: accepts a hello.
    Welcome,
    /// 3: rejects a hello with a message, after which the connection is closed.
    Refusal,
    /// 4: rejects a hello from a removed member with a message, after which the connection is closed.
    Dismissal,
    /// 10: an AppendEntries request, as a single call.
    Append,
    /// 14: an AppendEntries request on a dedicated streaming connection. Responses are sent in order.
    AppendStream,
    /// 11: a vote request.
    Vote,
    /// 12: a pre-vote request.
    PreVote,
    /// 13: asks the receiver to take over as leader.
    TransferLeader,
    /// 20: requests the index that a linearizable read must wait for.
    ReadIndex,
    /// 21: proposes one of the caller's own control entries.
    Propose,
    /// 22: requests the registration of a new node.
    Join,
    /// 23: forwards a client's command to the leader. Requires level 2.
    Submit,
    /// 24: forwards an operator's control entry to the leader. Requires level 2.
    Control,
    /// 25: forwards a client's batch of commands to the leader, and requests the first replies. Requires level 2.
    Batch,
    /// 26: requests the next replies of a batch.
    BatchNext,
    /// 27: asks whether the receiver could take over as leader.
    MayLead,
    /// 28: requests the fault tolerance from the leader, both currently and under a membership plan.
    FaultTolerance,
    /// 29: requests the last entry that a starting node is known to have stored.
    LastStored,
    /// 30: offers a snapshot, by its index, to a node that needs entries that the leader has purged.
    SnapshotOffer,
    /// 31: requests the header of the newest snapshot. A snapshot is created if none is recent enough.
    SnapshotHeader,
    /// 32: requests a chunk of a snapshot.
    SnapshotRead,
    /// 33: requests the end of the leader's log.
    LogEnd,
    /// 34: requests the leader's peer address.
    LeaderAddress,
    /// 35: requests the receiver's wall-clock time.
    Clock,
    /// 36: requests the receiver's address, and the addresses that other members have announced to it.
    AddressBook,
    /// 37: like 23, but also requests the leader's stage timings.
    SubmitTimed,
    /// 100: a successful response.
    Response,
    /// 101: an error response, whose body is the message.
    Failed,
}

impl Kind {
    const ALL: [(Kind, u8); 29] = [
        (Kind::Hello, 1),
        (Kind::Welcome, 2),
        (Kind::Refusal, 3),
        (Kind::Dismissal, 4),
        (Kind::Append, 10),
        (Kind::AppendStream, 14),
        (Kind::Vote, 11),
        (Kind::PreVote, 12),
        (Kind::TransferLeader, 13),
        (Kind::ReadIndex, 20),
        (Kind::Propose, 21),
        (Kind::Join, 22),
        (Kind::Submit, 23),
        (Kind::Control, 24),
        (Kind::Batch, 25),
        (Kind::BatchNext, 26),
        (Kind::MayLead, 27),
        (Kind::FaultTolerance, 28),
        (Kind::LastStored, 29),
        (Kind::SnapshotOffer, 30),
        (Kind::SnapshotHeader, 31),
        (Kind::SnapshotRead, 32),
        (Kind::LogEnd, 33),
        (Kind::LeaderAddress, 34),
        (Kind::Clock, 35),
        (Kind::AddressBook, 36),
        (Kind::SubmitTimed, 37),
        (Kind::Response, 100),
        (Kind::Failed, 101),
    ];

    fn number(self) -> u8 {
        Kind::ALL
            .iter()
            .find(|(kind, _)| *kind == self)
            .map_or(0, |(_, number)| *number)
    }

    fn of(number: u8) -> Option<Kind> {
        Kind::ALL
            .iter()
            .find(|(_, known)| *known == number)
            .map(|(kind, _)| *kind)
    }
}

/// A decoded frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    pub kind: Kind,
    /// The request id, which the caller chooses and the response repeats. Its upper 16 bits are the group.
    pub id: u64,
    /// The payload, whose format depends on `kind`.
    pub body: Bytes,
}

/// The caller's first frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    /// Lowest protocol version that the caller supports.
    pub version_min: u16,
    /// Highest protocol version that the caller supports.
    pub version_max: u16,
    /// The caller's cluster id, or zero if it has none yet.
    pub cluster: ClusterId,
    /// The caller's node id, or zero if it has none yet.
    pub node: NodeId,
    /// The highest level that the caller's binary supports.
    pub level_max: Level,
    /// The caller's current peer address, or empty if it does not announce one. The registered address may be stale,
    /// and an unreachable node cannot register a new one. A node without an id sends a marker instead, by which it
    /// recognizes its own connections.
    pub peer_address: String,
}

impl Hello {
    /// Returns the hello of this binary, without a peer address.
    pub fn new(cluster: ClusterId, node: NodeId) -> Hello {
        Hello {
            version_min: VERSION_MIN,
            version_max: VERSION_MAX,
            cluster,
            node,
            level_max: LEVEL_MAX,
            peer_address: String::new(),
        }
    }
}

impl Codec for Hello {
    fn encode(&self, out: &mut Vec<u8>) {
        self.version_min.encode(out);
        self.version_max.encode(out);
        self.cluster.encode(out);
        self.node.encode(out);
        self.level_max.encode(out);
        self.peer_address.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, codec::Error> {
        Ok(Hello {
            version_min: Codec::decode(reader)?,
            version_max: Codec::decode(reader)?,
            cluster: Codec::decode(reader)?,
            node: Codec::decode(reader)?,
            level_max: Codec::decode(reader)?,
            // The earliest releases do not send this field.
            peer_address: match reader.left() {
                0 => String::new(),
                _ => Codec::decode(reader)?,
            },
        })
    }
}

/// The response that accepts a hello.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Welcome {
    /// The negotiated protocol version.
    pub version: u16,
    /// The responder's cluster id.
    pub cluster: ClusterId,
    /// The responder's node id.
    pub node: NodeId,
}
record!(Welcome { version, cluster, node });

const HEADER_BYTES: usize = 4 + 4 + 1 + 8;
const ID_BITS: u32 = 48;

/// Appends an encoded frame to `out`.
pub fn put(frame: &Frame, out: &mut BytesMut) {
    let length = (HEADER_BYTES - 4 + frame.body.len()) as u32;
    let mut head = [0; HEADER_BYTES];
    head[..4].copy_from_slice(&length.to_le_bytes());
    head[8] = frame.kind.number();
    head[9..].copy_from_slice(&frame.id.to_le_bytes());
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&head[8..]), &frame.body);
    head[4..8].copy_from_slice(&checksum.to_le_bytes());
    out.extend_from_slice(&head);
    out.extend_from_slice(&frame.body);
}

/// Writes one frame.
pub async fn write(stream: &mut (impl tokio::io::AsyncWrite + Unpin), frame: &Frame) -> io::Result<()> {
    let mut out = BytesMut::with_capacity(HEADER_BYTES + frame.body.len());
    put(frame, &mut out);
    stream.write_all(&out).await?;
    stream.flush().await
}

/// Reads the next frame. Returns `None` if the stream ends cleanly between frames.
///
/// # Errors
/// Returns any I/O error, or `InvalidData` for a malformed frame, after which the connection must be closed.
pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Frame>> {
    let mut head = [0; HEADER_BYTES];
    match stream.read_exact(&mut head[..1]).await {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    }
    stream.read_exact(&mut head[1..]).await?;
    if head.starts_with(b"HTTP") {
        return Err(invalid(
            "received an HTTP response: the address belongs to a proxy or another server, not to a node's peer \
                 port (--peer)"
                .to_owned(),
        ));
    }
    let length = u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize;
    let checksum = u32::from_le_bytes([head[4], head[5], head[6], head[7]]);
    if !(HEADER_BYTES - 4..=PEER_FRAME_BYTES_MAX).contains(&length) {
        return Err(invalid(format!(
            "a frame of {length} bytes: at most {PEER_FRAME_BYTES_MAX} are allowed"
        )));
    }
    let mut id = [0; 8];
    id.copy_from_slice(&head[9..]);
    let body = read_body(stream, length + 4 - HEADER_BYTES).await?;
    if crc32c::crc32c_append(crc32c::crc32c(&head[8..]), &body) != checksum {
        return Err(invalid("a frame's checksum does not match".to_owned()));
    }
    let Some(kind) = Kind::of(head[8]) else {
        return Err(invalid(format!("received a frame of unknown kind {}", head[8])));
    };
    let id = u64::from_le_bytes(id);
    let group = GroupId::from_zero_based((id >> ID_BITS) as u16);
    if group != GroupId::FIRST {
        return Err(invalid(format!("received a frame for unknown group {group}")));
    }
    Ok(Some(Frame { kind, id, body }))
}

/// Reads a frame's body. The buffer grows as data arrives, so a length field alone cannot cause a large allocation.
async fn read_body(stream: &mut (impl AsyncRead + Unpin), length: usize) -> io::Result<Bytes> {
    let mut body = BytesMut::with_capacity(length.min(1 << 20));
    while body.len() < length {
        let mut limited = (&mut *stream).take((length - body.len()) as u64);
        if limited.read_buf(&mut body).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(body.freeze())
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

/// The error for a handshake that the peer rejected because this node was removed from the cluster. It contains the
/// reason.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct Dismissed(pub String);

/// The reason that this node failed a peer's call. The caller receives only the message, in a [`Kind::Failed`] frame.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct CallFailure(String);

impl CallFailure {
    pub fn new(reason: impl std::fmt::Display) -> CallFailure {
        CallFailure(reason.to_string())
    }
}

impl Dismissed {
    /// Returns the reason for the removal, if `error` wraps this error type.
    pub fn of(error: &io::Error) -> Option<String> {
        let dismissed = error.get_ref()?.downcast_ref::<Dismissed>()?;
        Some(dismissed.0.clone())
    }
}

/// Performs the client side of the handshake.
///
/// # Errors
/// Fails on an I/O error, or with the peer's message if the peer rejects the hello.
pub async fn handshake(stream: &mut Box<dyn Stream>, hello: &Hello) -> io::Result<Welcome> {
    stream.write_all(MAGIC).await?;
    let body = hello.to_bytes().into();
    write(
        stream,
        &Frame {
            kind: Kind::Hello,
            id: 0,
            body,
        },
    )
    .await?;
    let response = read(stream)
        .await?
        .ok_or_else(|| invalid("the peer closed the connection during the handshake".into()))?;
    if response.kind == Kind::Dismissal {
        let reason = String::from_utf8_lossy(&response.body).into_owned();
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, Dismissed(reason)));
    }
    if response.kind == Kind::Refusal {
        return Err(invalid(String::from_utf8_lossy(&response.body).into_owned()));
    }
    if response.kind != Kind::Welcome {
        return Err(invalid(
            "the peer sent an unexpected response during the handshake".into(),
        ));
    }
    let welcome = Welcome::decode(&mut Reader::new(&response.body)).map_err(|error| invalid(error.to_string()))?;
    Ok(welcome)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame() -> Frame {
        Frame {
            kind: Kind::Append,
            id: 7,
            body: Bytes::from_static(b"entries"),
        }
    }

    fn bytes_of(frame: &Frame) -> BytesMut {
        let mut out = BytesMut::new();
        put(frame, &mut out);
        out
    }

    #[tokio::test]
    async fn frame_round_trips() {
        let bytes = bytes_of(&frame());
        assert_eq!(read(&mut &bytes[..]).await.unwrap(), Some(frame()));
        assert_eq!(read(&mut &b""[..]).await.unwrap(), None);
    }

    #[tokio::test]
    async fn frame_for_other_group_is_rejected() {
        let other = Frame {
            id: (1 << ID_BITS) | 7,
            ..frame()
        };
        let error = read(&mut &bytes_of(&other)[..]).await.unwrap_err();
        assert!(error.to_string().contains("group 2"), "{error}");
    }

    #[tokio::test]
    async fn corrupt_or_truncated_frame_is_rejected() {
        let bytes = bytes_of(&frame());
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x10;
            assert!(read(&mut &flipped[..]).await.is_err(), "flipped byte {at}");
            if at > 0 {
                assert!(read(&mut &bytes[..at]).await.is_err(), "cut at {at}");
            }
        }
    }

    #[tokio::test]
    async fn frame_size_limit_is_exact() {
        let body = PEER_FRAME_BYTES_MAX + 4 - HEADER_BYTES;
        let largest = Frame {
            body: vec![7; body].into(),
            ..frame()
        };
        let bytes = bytes_of(&largest);
        assert_eq!(read(&mut &bytes[..]).await.unwrap(), Some(largest));
        let larger = Frame {
            body: vec![7; body + 1].into(),
            ..frame()
        };
        let error = read(&mut &bytes_of(&larger)[..]).await.unwrap_err();
        assert!(error.to_string().contains("at most"), "{error}");
    }

    #[tokio::test]
    async fn oversized_length_is_rejected_before_reading() {
        let mut bytes = bytes_of(&frame());
        bytes[..4].copy_from_slice(&u32::MAX.to_le_bytes());
        let error = read(&mut &bytes[..]).await.unwrap_err();
        assert!(error.to_string().contains("at most"), "{error}");
    }
}
