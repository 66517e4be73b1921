//! Binds TCP listeners. A listener without a host accepts connections to all IPv4 and IPv6 addresses of the machine.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use rustix::net::sockopt::{set_ipv6_v6only, set_socket_keepalive};
use strom_settings::HostPort;
use tokio::net::{TcpListener, TcpSocket};

/// Clients wait in this queue while a gateway does not accept. The kernel limits it to `net.core.somaxconn`.
const BACKLOG: u16 = u16::MAX;

/// Listens on `address`. An empty host and `::` mean all addresses. Must be called within a tokio runtime.
pub async fn bind(address: &HostPort) -> io::Result<TcpListener> {
    let listener = listen(address).await?;
    // `TcpListener::bind` chooses a short queue.
    rustix::net::listen(&listener, BACKLOG.into())?;
    // Accepted connections inherit this option. Without it, connections from machines that have disappeared could stay
    // open forever.
    set_socket_keepalive(&listener, true)?;
    Ok(listener)
}

async fn listen(address: &HostPort) -> io::Result<TcpListener> {
    if !["", "::"].contains(&address.host.as_str()) {
        return TcpListener::bind((address.host.as_str(), address.port)).await;
    }
    match bind_all(address.port) {
        Err(error) if ![ErrorKind::AddrInUse, ErrorKind::PermissionDenied].contains(&error.kind()) => {
            // The kernel has no IPv6.
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port)).await
        }
        bound => bound,
    }
}

fn bind_all(port: u16) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    // The system's default may differ (net.ipv6.bindv6only).
    set_ipv6_v6only(&socket, false)?;
    socket.set_reuseaddr(true)?;
    socket.bind(SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)))?;
    socket.listen(BACKLOG.into())
}

#[cfg(test)]
mod tests {
    use rustix::net::sockopt::socket_keepalive;
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn accepted_connections_have_keep_alive() {
        for host in ["", "127.0.0.1"] {
            let address = HostPort {
                host: host.to_owned(),
                port: 0,
            };
            let listener = bind(&address).await.unwrap();
            let port = listener.local_addr().unwrap().port();
            let _client = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap();
            let (accepted, _) = listener.accept().await.unwrap();
            assert!(socket_keepalive(&accepted).unwrap(), "{host:?}");
        }
    }

    #[tokio::test]
    async fn hundreds_of_clients_can_wait_to_be_accepted() {
        let host = "127.0.0.1".to_owned();
        let listener = bind(&HostPort { host, port: 0 }).await.unwrap();
        let mut clients = Vec::new();
        while clients.len() < 300 {
            clients.push(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        }
    }

    #[tokio::test]
    async fn all_addresses_are_ipv4_and_ipv6() {
        for host in ["", "::"] {
            let all = HostPort {
                host: host.to_owned(),
                port: 0,
            };
            let listener = bind(&all).await.unwrap();
            let port = listener.local_addr().unwrap().port();
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap();
            // The machine may have no IPv6.
            if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).await.is_ok() {
                TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await.unwrap();
            }
        }
    }
}
