//! The server side of the handshake that starts each peer connection.

use std::io;

use environment::Stream;
use machine::log::codec::Codec;
use machine::standby::Era;
use tokio::io::AsyncReadExt;

use super::frames::{self, Frame, Hello, Kind, MAGIC, invalid};

/// Reads the magic bytes and the hello frame that start a connection.
///
/// # Errors
/// Fails on an I/O error, or if the caller sends anything else.
pub async fn read_hello(stream: &mut Box<dyn Stream>) -> io::Result<Hello> {
    let mut magic = [0; 8];
    stream.read_exact(&mut magic).await?;
    if &magic != MAGIC {
        return Err(invalid(
            "received data that is not the peer protocol: is a client using the peer port?",
        ));
    }
    match frames::read(stream).await? {
        Some(frame) if frame.kind == Kind::Hello => {
            let hello = Hello::from_bytes(&frame.body).map_err(|error| invalid(error.to_string()))?;
            let era = Era { number: frame.id };
            Ok(Hello { era, ..hello })
        }
        Some(_) | None => Err(invalid("the first frame is not a hello")),
    }
}

/// Sends a frame that rejects the caller's hello, with the reason.
///
/// # Errors
/// Fails on an I/O error.
pub async fn refuse(stream: &mut Box<dyn Stream>, kind: Kind, reason: &str) -> io::Result<()> {
    frames::write(stream, &Frame::new(kind, 0, reason.to_owned())).await
}
