use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};

use crate::{BoxFuture, Incoming, Listener, Network, Stream};

/// TCP with Nagle's algorithm disabled.
pub struct RealNetwork;

struct RealListener {
    inner: TcpListener,
    address: SocketAddr,
}

impl Network for RealNetwork {
    fn bind<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            let inner = TcpListener::bind(address).await?;
            let address = inner.local_addr()?;
            Ok(Box::new(RealListener { inner, address }) as Box<dyn Listener>)
        })
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            prepare(&stream)?;
            set_user_timeout(&stream)?;
            Ok(Box::new(stream) as Box<dyn Stream>)
        })
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async move { Ok(tokio::net::lookup_host(address).await?.collect()) })
    }
}

impl Listener for RealListener {
    fn local_addr(&self) -> SocketAddr {
        self.address
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(async move {
            let (stream, peer, _) = self.accept_with_local().await?;
            Ok((stream, peer))
        })
    }

    fn accept_with_local(&self) -> BoxFuture<'_, io::Result<Incoming>> {
        Box::pin(async move {
            let (stream, peer) = self.inner.accept().await?;
            prepare(&stream)?;
            let local = stream.local_addr()?;
            Ok((Box::new(stream) as Box<dyn Stream>, peer, local))
        })
    }
}

/// Disables Nagle's algorithm, and enables keepalives to detect a dead peer on an idle connection.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_IDLE)
        .with_interval(KEEPALIVE_IDLE / 4)
        .with_retries(4);
    socket.set_tcp_keepalive(&keepalive)
}

/// Sets `TCP_USER_TIMEOUT` to detect a dead peer while data is in flight. The timeout also runs while a live peer does
/// not read and its window is full. It is therefore not set on accepted connections, because clients may read
/// arbitrarily slowly.
fn set_user_timeout(stream: &TcpStream) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    SockRef::from(stream).set_tcp_user_timeout(Some(KEEPALIVE_IDLE * 2))?;
    Ok(())
}

/// Idle time before the first keepalive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn accepted_connections_have_no_user_timeout() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        for stream in [&client, &accepted] {
            prepare(stream).unwrap();
        }
        set_user_timeout(&client).unwrap();
        let limit = |stream: &TcpStream| SockRef::from(stream).tcp_user_timeout().unwrap();
        assert_eq!((limit(&client), limit(&accepted)), (Some(KEEPALIVE_IDLE * 2), None));
    }
}
