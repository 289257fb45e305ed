//! The loopback baseline: bytes sent from one task to another over TCP.

use anyhow::bail;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The size of a reader's buffer.
pub const READ_BYTES: usize = 256 << 10;

/// Returns both ends of a new connection.
pub async fn pair() -> anyhow::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let (connected, accepted) = tokio::join!(TcpStream::connect(listener.local_addr()?), listener.accept());
    Ok((connected?, accepted?.0))
}

/// Sends `bytes` bytes over a connection in writes of the given size, and discards them at the other end.
pub async fn through((mut from, mut to): (TcpStream, TcpStream), bytes: u64, piece: usize) -> anyhow::Result<u64> {
    let sender = tokio::spawn(async move {
        let piece = vec![b'.'; piece];
        let mut left = bytes;
        while left > 0 {
            let next = usize::try_from(left).unwrap_or(usize::MAX).min(piece.len());
            from.write_all(&piece[..next]).await?;
            left -= next as u64;
        }
        from.shutdown().await
    });
    let read = discard(&mut to, &mut vec![0; READ_BYTES]).await?;
    sender.await??;
    if read != bytes {
        bail!("received {read} of {bytes} bytes over the loopback");
    }
    Ok(read)
}

/// Reads to the end of the stream, and returns the number of bytes read.
pub async fn discard(stream: &mut TcpStream, buffer: &mut [u8]) -> anyhow::Result<u64> {
    let mut bytes = 0;
    loop {
        match stream.read(buffer).await? {
            0 => return Ok(bytes),
            read => bytes += read as u64,
        }
    }
}
