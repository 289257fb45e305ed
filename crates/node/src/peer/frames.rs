//! Frames of the peer protocol. The layout is `length u32, checksum u32 (CRC-32C of the remaining bytes), kind u8, id
//! u48, group u16, body`, with little-endian integers. The first frame in each direction is the handshake, which
//! establishes the protocol version, the cluster and the nodes' ids.
//!
//! `group` is the zero-based number of the Raft group that the frame is for. Currently there is only one group.

use std::io;

use bytes::{Bytes, BytesMut};
use environment::Stream;
use environment::channel::mpsc;
use machine::log::codec::{self, Codec, Reader};
use machine::standby::Era;
use machine::{ClusterId, GroupId, LEVEL_MAX, Level, NodeId, record};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::dismissal::Dismissed;
use super::empty_node::EmptyNode;
use crate::limits::PEER_FRAME_BYTES_MAX;

/// The first bytes of a peer connection.
pub const MAGIC: &[u8; 8] = b"SEAPEER1";
/// Lowest protocol version that this binary supports.
pub const VERSION_MIN: u16 = 1;
/// Highest protocol version that this binary supports.
pub const VERSION_MAX: u16 = 1;

/// The kind of a frame. The discriminant is its number on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The caller's first frame.
    Hello = 1,
    /// Accepts a hello.
    Welcome = 2,
    /// Rejects a hello with a message, after which the connection is closed.
    Refusal = 3,
    /// Rejects a hello from a removed member with a message, after which the connection is closed.
    Dismissal = 4,
    /// An AppendEntries request, as a single call.
    Append = 10,
    /// An AppendEntries request on a dedicated streaming connection. Responses are sent in order.
    AppendStream = 14,
    /// Like `AppendStream`, with a [compressed](super::compression) body. Requires level 5.
    CompressedAppendStream = 15,
    /// Like `Response`, with a compressed chunk of a snapshot. Requires level 5.
    CompressedResponse = 16,
    /// A vote request.
    Vote = 11,
    /// A pre-vote request.
    PreVote = 12,
    /// Asks the receiver to take over as leader.
    TransferLeader = 13,
    /// Requests the index that a linearizable read must wait for. The body is empty, or has the caller's vote.
    ReadIndex = 20,
    /// Proposes one of the caller's own control entries.
    Propose = 21,
    /// Requests the registration of a new node.
    Join = 22,
    /// Forwards a client's command to the leader. Requires level 2.
    Submit = 23,
    /// Forwards an operator's control entry to the leader. Requires level 2.
    Control = 24,
    /// Forwards a client's batch of commands to the leader, and requests the first replies. Requires level 2.
    Batch = 25,
    /// Requests the next replies of a batch.
    BatchNext = 26,
    /// Asks whether the receiver could take over as leader.
    MayLead = 27,
    /// Requests the fault tolerance from the leader, both currently and under a membership plan.
    FaultTolerance = 28,
    /// Requests the last entry that a starting node is known to have stored.
    LastStored = 29,
    /// Offers a snapshot, by its index, to a node that needs entries that the leader has purged.
    SnapshotOffer = 30,
    /// Requests the header of the newest snapshot. A snapshot is created if none is recent enough.
    SnapshotHeader = 31,
    /// Requests a chunk of a snapshot.
    SnapshotRead = 32,
    /// Requests the end of the leader's log.
    LogEnd = 33,
    /// Requests the leader's peer address.
    LeaderAddress = 34,
    /// Requests the receiver's wall-clock time.
    Clock = 35,
    /// Requests the receiver's address, and the addresses that other members have announced to it.
    AddressBook = 36,
    /// Like `Submit`, but also requests the leader's stage timings.
    SubmitTimed = 37,
    /// Asks whether the cluster is paused after a restore. Releases up to 0.3.0 close the connection instead.
    IsPaused = 38,
    /// Like `SnapshotHeader`, but also requests the list of files, if the snapshot has one. Requires level 4.
    SnapshotFiles = 39,
    /// Requests a chunk of one of those files.
    SnapshotFileRead = 40,
    /// Reports that one of those files does not match its checksum, so that the receiver verifies its data.
    SnapshotDamaged = 41,
    /// Requests the time for which the standbys' confirmations let the caller serve reads. Requires level 5.
    StandbyLease = 42,
    /// Requests the end of a standby's log, and whether it hears a leader. This and the next four kinds require level 5.
    StandbySurvey = 45,
    /// Requests a standby's promise of a new era.
    StandbyPromise = 46,
    /// Asks whether the receiver is still a candidate for a promotion.
    StandbyAttempt = 47,
    /// Passes a request for a promotion to the standby with the latest log.
    StandbyPromote = 48,
    /// Tells a node that a promotion has removed it, as a call or in response to its hello.
    Superseded = 49,
    /// A request for the rows or the stream segment that a damaged file had. Releases up to 0.4.0 close the connection.
    RepairRead = 50,
    /// A successful response. In response to a hello, it contains an [`EmptyNode`].
    Response = 100,
    /// An error response, whose body is the message.
    Failed = 101,
}

impl Kind {
    const ALL: &[Kind] = &[
        Kind::Hello,
        Kind::Welcome,
        Kind::Refusal,
        Kind::Dismissal,
        Kind::Append,
        Kind::AppendStream,
        Kind::CompressedAppendStream,
        Kind::CompressedResponse,
        Kind::Vote,
        Kind::PreVote,
        Kind::TransferLeader,
        Kind::ReadIndex,
        Kind::Propose,
        Kind::Join,
        Kind::Submit,
        Kind::Control,
        Kind::Batch,
        Kind::BatchNext,
        Kind::MayLead,
        Kind::FaultTolerance,
        Kind::LastStored,
        Kind::SnapshotOffer,
        Kind::SnapshotHeader,
        Kind::SnapshotRead,
        Kind::LogEnd,
        Kind::LeaderAddress,
        Kind::Clock,
        Kind::AddressBook,
        Kind::SubmitTimed,
        Kind::IsPaused,
        Kind::SnapshotFiles,
        Kind::SnapshotFileRead,
        Kind::SnapshotDamaged,
        Kind::StandbyLease,
        Kind::StandbySurvey,
        Kind::StandbyPromise,
        Kind::StandbyAttempt,
        Kind::StandbyPromote,
        Kind::Superseded,
        Kind::RepairRead,
        Kind::Response,
        Kind::Failed,
    ];

    fn of(number: u8) -> Option<Kind> {
        Kind::ALL.iter().copied().find(|kind| *kind as u8 == number)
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

impl Frame {
    pub fn new(kind: Kind, id: u64, body: impl Into<Bytes>) -> Frame {
        let body = body.into();
        Frame { kind, id, body }
    }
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
    /// and an unreachable node cannot register a new one. A node without an id sends a marker instead.
    pub peer_address: String,
    /// The era of the last promotion that the caller has applied. It is the frame's id, which released nodes ignore.
    pub era: Era,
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
            era: Era::default(),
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
            era: Era::default(),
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
    head[8] = frame.kind as u8;
    head[9..].copy_from_slice(&frame.id.to_le_bytes());
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&head[8..]), &frame.body);
    head[4..8].copy_from_slice(&checksum.to_le_bytes());
    out.extend_from_slice(&head);
    out.extend_from_slice(&frame.body);
}

/// Writes one frame.
pub async fn write(stream: &mut (impl AsyncWrite + Unpin), frame: &Frame) -> io::Result<()> {
    let mut out = BytesMut::with_capacity(HEADER_BYTES + frame.body.len());
    put(frame, &mut out);
    stream.write_all(&out).await?;
    stream.flush().await
}

/// Writes the frames from `queue` until it is closed. Frames that are queued at the same time share one write.
pub async fn write_queued(stream: &mut (impl AsyncWrite + Unpin), queue: &mut mpsc::Receiver<Frame>) -> io::Result<()> {
    let mut out = BytesMut::new();
    while let Some(frame) = queue.recv().await {
        put(&frame, &mut out);
        while let Ok(frame) = queue.try_recv() {
            put(&frame, &mut out);
        }
        stream.write_all(&out).await?;
        stream.flush().await?;
        out.clear();
    }
    Ok(())
}

/// Sends a request and reads the next frame. Returns `None` if the peer closes the connection instead of responding.
pub async fn exchange(stream: &mut Box<dyn Stream>, request: Frame) -> io::Result<Option<Frame>> {
    write(stream, &request).await?;
    read(stream).await
}

/// Reads the next frame, and decompresses it if necessary. Returns `None` if the stream ends cleanly between frames.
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
                 port (--peer)",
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
        return Err(invalid("a frame's checksum does not match"));
    }
    let Some(kind) = Kind::of(head[8]) else {
        return Err(invalid(format!("received a frame of unknown kind {}", head[8])));
    };
    let id = u64::from_le_bytes(id);
    let group = GroupId::from_zero_based((id >> ID_BITS) as u16);
    if group != GroupId::FIRST {
        return Err(invalid(format!("received a frame for unknown group {group}")));
    }
    super::compression::decompress(Frame { kind, id, body }).map(Some)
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

pub fn invalid(text: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text.into())
}

/// The reason that this node failed a peer's call. The caller receives only the message, in a [`Kind::Failed`] frame.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct CallFailure(String);

impl CallFailure {
    pub fn new(reason: impl std::fmt::Display) -> CallFailure {
        CallFailure(reason.to_string())
    }
}

/// The error for a handshake that the peer rejected because it is still starting. Nodes of release 0.3.0 compare its message.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("this node is starting and does not accept requests yet: retry, or use another node")]
pub struct Starting;

impl Starting {
    /// The id of the refusal frame. Other refusals have id 0, and releases up to 0.3.0 ignore it.
    const FRAME_ID: u64 = 1;

    pub fn refusal() -> Frame {
        Frame::new(Kind::Refusal, Starting::FRAME_ID, Starting.to_string())
    }

    pub fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<Starting>())
    }
}

/// Performs the client side of the handshake.
///
/// # Errors
/// Fails on an I/O error, or with the peer's message if the peer rejects the hello.
pub async fn handshake(stream: &mut Box<dyn Stream>, hello: &Hello) -> io::Result<Welcome> {
    stream.write_all(MAGIC).await?;
    let response = exchange(stream, Frame::new(Kind::Hello, hello.era.number, hello.to_bytes())).await?;
    let response = response.ok_or_else(|| invalid("the peer closed the connection during the handshake"))?;
    let reason = || String::from_utf8_lossy(&response.body).into_owned();
    match response.kind {
        Kind::Welcome => Welcome::decode(&mut Reader::new(&response.body)).map_err(|error| invalid(error.to_string())),
        Kind::Dismissal | Kind::Superseded => Err(Dismissed::error_of(&response)),
        Kind::Refusal if response.id == Starting::FRAME_ID => Err(io::Error::new(io::ErrorKind::InvalidData, Starting)),
        Kind::Refusal => Err(invalid(reason())),
        Kind::Response => match EmptyNode::from_bytes(&response.body) {
            Ok(empty) => Err(io::Error::other(empty)),
            Err(error) => Err(invalid(error.to_string())),
        },
        _ => Err(invalid("the peer sent an unexpected response during the handshake")),
    }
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
