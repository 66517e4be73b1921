//! Notices when the host name of a connection has moved to another server.
//!
//! DNS can return the old address of a restarted node, which another node may have by then. A connection to that node
//! stays healthy, so without this check the right node would never be reached.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use strom_settings::HostPort;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{sleep, timeout};
use tracing::warn;

/// The pause between checks doubles. A wrong address is corrected soon, and old connections cause few DNS queries.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(5 * 60);

/// Returns when `name` no longer leads to `peer`, to which it has resolved.
pub(crate) async fn host_moved(name: HostPort, peer: IpAddr, connect_timeout: Duration) -> io::Error {
    let check = || async {
        let addresses = lookup_host((name.host.as_str(), name.port)).await.ok()?;
        find_new_address(addresses.collect(), peer, connect_timeout).await
    };
    let address = until_moved(check).await;
    warn!(%name, old = %peer, new = %address, "the host name has a new address; reconnecting");
    io::Error::new(
        io::ErrorKind::ConnectionAborted,
        format!("{name} has moved to {address}"),
    )
}

async fn until_moved<F: Future<Output = Option<IpAddr>>>(check: impl Fn() -> F) -> IpAddr {
    let mut pause = PAUSE_MIN;
    loop {
        sleep(pause).await;
        if let Some(address) = check().await {
            return address;
        }
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

/// The address that has replaced `peer` among the addresses of a name. It must accept a connection: this answer may be
/// the outdated one, and most old addresses are unused.
async fn find_new_address(
    addresses: Vec<SocketAddr>,
    peer: IpAddr,
    connect_timeout: Duration,
) -> Option<IpAddr> {
    if addresses.iter().any(|address| address.ip() == peer) {
        return None;
    }
    for address in addresses {
        if let Ok(Ok(probe)) = timeout(connect_timeout, TcpStream::connect(address)).await {
            // A connection to a wildcard address reports the loopback address.
            return Some(probe.peer_addr().ok()?.ip()).filter(|reached| *reached != peer);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::net::{TcpListener, TcpSocket};
    use tokio::time::Instant;

    use super::*;
    use crate::breakable_socket::BreakableSocket;

    const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    const ELSEWHERE: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));
    const TIMEOUT: Duration = Duration::from_secs(60);

    async fn server() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind((HERE, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    #[tokio::test]
    async fn a_name_has_moved_only_if_it_lacks_the_peer_and_another_server_listens() {
        let (_listener, open) = server().await;
        let not_listening = TcpSocket::new_v4().unwrap();
        not_listening.bind((HERE, 0).into()).unwrap();
        let closed = not_listening.local_addr().unwrap();
        let with_open_port = |address: IpAddr| SocketAddr::new(address, open.port());
        for (addresses, peer, moved_to) in [
            (vec![open], ELSEWHERE, Some(HERE)),
            (vec![closed, open], ELSEWHERE, Some(HERE)),
            (vec![closed], ELSEWHERE, None),
            (vec![], ELSEWHERE, None),
            (vec![open, with_open_port(ELSEWHERE)], ELSEWHERE, None),
            (vec![with_open_port(Ipv4Addr::UNSPECIFIED.into())], HERE, None),
        ] {
            let found = find_new_address(addresses.clone(), peer, TIMEOUT).await;
            assert_eq!(found, moved_to, "{addresses:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn checks_become_rare_but_do_not_end() {
        let (began, times) = (Instant::now(), RefCell::new(Vec::new()));
        let check = || async {
            times.borrow_mut().push(began.elapsed().as_secs());
            (times.borrow().len() == 10).then_some(HERE)
        };
        assert_eq!(until_moved(check).await, HERE);
        assert_eq!(*times.borrow(), [2, 6, 14, 30, 62, 126, 254, 510, 810, 1110]);
    }

    #[tokio::test]
    async fn a_connection_to_an_old_address_carries_data_and_then_breaks() {
        let (_listener, address) = server().await;
        let (socket, mut wrong_server) = duplex(1);
        let name = address.to_string().parse().unwrap();
        let mut socket = BreakableSocket::new(socket, host_moved(name, ELSEWHERE, TIMEOUT));
        socket.write_u8(1).await.unwrap();
        assert_eq!(wrong_server.read_u8().await.unwrap(), 1);
        wrong_server.write_u8(2).await.unwrap();
        assert_eq!(socket.read_u8().await.unwrap(), 2);
        let error = timeout(TIMEOUT, socket.read_u8()).await.unwrap().unwrap_err();
        assert_eq!(error.to_string(), format!("{address} has moved to {HERE}"));
    }
}
