//! Checks whether a broker's process is dead: its address refuses connections.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use strom_transport::Endpoint;
use tokio::net::{TcpStream, UnixStream, lookup_host};
use tokio::time::{sleep, timeout};

const TRIES: u32 = 10;
const PAUSE: Duration = Duration::from_millis(50);
const CONNECT_MAX: Duration = Duration::from_secs(1);

/// Whether the process behind `endpoint` is certainly dead. This tries for about half a second, because a dying process
/// closes its sockets one after the other. Timeouts, resets and unreachable hosts prove nothing. `peer` is the
/// address that its heartbeats came from.
pub(crate) async fn is_dead(endpoint: &str, peer: Option<IpAddr>) -> bool {
    // Services of this process (`local:…`) have no address.
    let Ok(endpoint) = endpoint.parse::<Endpoint>() else {
        return false;
    };
    for _ in 0..TRIES {
        if refuses(&endpoint, peer).await {
            return true;
        }
        sleep(PAUSE).await;
    }
    false
}

async fn refuses(endpoint: &Endpoint, peer: Option<IpAddr>) -> bool {
    let attempt = async {
        match endpoint {
            Endpoint::Tcp(address) => connect(&address.host, address.port, peer).await,
            Endpoint::Unix(path) => UnixStream::connect(path).await.map(drop),
        }
    };
    match timeout(CONNECT_MAX, attempt).await {
        Ok(Err(error)) => match endpoint {
            Endpoint::Tcp(_) => error.kind() == io::ErrorKind::ConnectionRefused,
            // A clean shutdown removes the socket file.
            Endpoint::Unix(_) => matches!(
                error.kind(),
                io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound
            ),
        },
        Ok(Ok(())) | Err(_) => false,
    }
}

/// DNS may return an old address of the broker, which now belongs to another pod. So a name must lead to `peer`.
async fn connect(host: &str, port: u16, peer: Option<IpAddr>) -> io::Result<()> {
    let addresses: Vec<SocketAddr> = lookup_host((host, port)).await?.collect();
    let is_peer = |address: &SocketAddr| {
        let peer = peer.map(|peer| peer.to_canonical());
        peer.is_some_and(|peer| peer == address.ip() || peer.is_loopback() && address.ip().is_loopback())
    };
    if host.parse::<IpAddr>().is_err() && !addresses.iter().any(is_peer) {
        return Err(io::Error::other("the name leads to another host"));
    }
    TcpStream::connect(addresses.as_slice()).await.map(drop)
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, UnixListener};

    use super::*;

    #[tokio::test]
    async fn a_name_must_lead_to_the_sender_of_the_heartbeats() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let endpoint = format!("localhost:{}", listener.local_addr().expect("bound").port());
        drop(listener);
        assert!(is_dead(&endpoint, Some(IpAddr::from([127, 0, 0, 1]))).await);
        assert!(!is_dead(&endpoint, Some(IpAddr::from([192, 0, 2, 1]))).await);
    }

    #[tokio::test]
    async fn only_a_refused_connection_is_proof() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("binds");
        let address = listener.local_addr().expect("bound").to_string();
        assert!(!is_dead(&address, None).await);
        drop(listener);
        assert!(is_dead(&address, None).await);
        for unknown in ["local:broker", "no.such.host.invalid:1", ""] {
            assert!(!is_dead(unknown, None).await, "{unknown}");
        }
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("b.sock");
        let endpoint = format!("unix://{}", path.display());
        let listener = UnixListener::bind(&path).expect("binds");
        assert!(!is_dead(&endpoint, None).await);
        drop(listener);
        assert!(is_dead(&endpoint, None).await);
        std::fs::remove_file(&path).expect("was there");
        assert!(is_dead(&endpoint, None).await);
    }
}
