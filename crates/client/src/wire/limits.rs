//! Protocol limits, which are the same for clients and servers.

/// The maximum size of a frame after its length field: kind, correlation id and body. A payload or reply may be 1 MiB;
/// the rest is for names and numbers.
pub const FRAME_BYTES_MAX: usize = (1 << 20) + (16 << 10);
/// The maximum size of a command's payload, and of a reply, that the cluster accepts.
pub const COMMAND_BYTES_MAX: usize = 1 << 20;
/// The maximum size of a blob, which is sent in chunks.
pub const BLOB_BYTES_MAX: usize = 16 << 20;
/// The maximum size of a human-readable message in a frame. A longer one is truncated when it is encoded.
pub const DETAIL_BYTES_MAX: usize = 4 << 10;
/// The maximum size of an authentication token. A longer one is rejected.
pub const TOKEN_BYTES_MAX: usize = 32 << 10;
/// The maximum size of a name or address in a frame. A longer one is rejected.
pub const NAME_BYTES_MAX: usize = 256;
/// The maximum number of addresses in the response to Hello.
pub const HELLO_ADDRESSES_MAX: usize = 64;
/// The maximum distance that the cluster allows between the sequence numbers of one session.
pub const SESSION_WINDOW: u64 = 4096;
/// The longest time, in milliseconds, for which a node may hold a binary protocol request while no leader is known. It
/// must then respond with `no_leader`, because clients treat a long silence as a dead connection.
pub const LEADER_WAIT_MS_MAX: u64 = 1000;
