use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// A free loopback port for a child process that may restart.
///
/// On Linux, the port stays bound to a socket that never listens. The kernel therefore does not assign it to another
/// socket, but a server that names it and sets `SO_REUSEADDR` can listen on it. Other systems would reject that server,
/// so the port is released there.
#[derive(Debug)]
pub struct ReservedPort {
    address: SocketAddr,
    _socket: Option<TcpSocket>,
}

impl ReservedPort {
    /// Reserves a port until the value is dropped.
    ///
    /// # Errors
    /// No port or file descriptor is available.
    pub fn new() -> io::Result<ReservedPort> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        Ok(ReservedPort {
            address: socket.local_addr()?,
            _socket: cfg!(target_os = "linux").then_some(socket),
        })
    }

    /// Returns the loopback address with the port.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn port_stays_reserved_between_servers() {
        let port = ReservedPort::new().unwrap();
        let network = crate::real::environment().network;
        let address = port.address().to_string();
        for _ in 0..2 {
            drop(network.bind(&address).await.unwrap());
            assert!(network.connect(&address).await.is_err());
            let taken = TcpSocket::new_v4().unwrap().bind(port.address());
            assert_eq!(taken.unwrap_err().kind(), io::ErrorKind::AddrInUse);
        }
    }
}
