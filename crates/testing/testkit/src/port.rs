//! Reserves a TCP port for a test, so that a gateway can use the same port again after a restart.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::TcpSocket;

/// The socket is bound but not listening, so no other process or client socket gets the port.
#[derive(Debug)]
pub(crate) struct Port {
    _reserved: TcpSocket,
    address: SocketAddr,
}

impl Port {
    pub(crate) fn reserve() -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        // Both sockets need this option, so that a listener can bind the reserved address.
        socket.set_reuseaddr(true)?;
        socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
        let address = socket.local_addr()?;
        Ok(Port {
            _reserved: socket,
            address,
        })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }
}
