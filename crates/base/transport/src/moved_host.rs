//! Notices when the host name of a connection has moved to another server.
//!
//! DNS can return the old address of a restarted node, which another node may have by then. A connection to that node
//! stays healthy, so without this check the right node would never be reached.
//!
//! An answer may also have only some of a name's addresses. Such addresses return, so each time that one is left, it must
//! be missing for longer before it is left again. Reconnects end once that time exceeds the gaps in the answers.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use strom_locks::Mutex;
use strom_settings::HostPort;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

/// The pause between checks doubles. A wrong address is corrected soon, and old connections cause few DNS queries.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(5 * 60);
const GRACE_FACTOR: u32 = 4;
const ADDRESSES_MAX: usize = 256;

/// For each address of a name that a connection has left, how long it must be missing the next time.
#[derive(Clone, Default, Debug)]
pub(crate) struct GracePeriods(Arc<Mutex<BTreeMap<IpAddr, Duration>>>);

/// Returns when `name` no longer leads to `peer`, to which it has resolved.
pub(crate) async fn host_moved(
    name: HostPort,
    peer: IpAddr,
    connect_timeout: Duration,
    periods: GracePeriods,
) -> io::Error {
    let check = || async {
        let addresses = lookup_host((name.host.as_str(), name.port)).await.ok()?;
        find_new_address(addresses.collect(), peer, connect_timeout).await
    };
    let address = until_moved(check, peer, &periods).await;
    warn!(%name, old = %peer, new = %address, "the host name has a new address; reconnecting");
    io::Error::new(
        io::ErrorKind::ConnectionAborted,
        format!("{name} has moved to {address}"),
    )
}

async fn until_moved<F: Future<Output = Option<IpAddr>>>(
    check: impl Fn() -> F,
    peer: IpAddr,
    periods: &GracePeriods,
) -> IpAddr {
    let grace = periods.0.lock().get(&peer).copied().unwrap_or_default();
    let (mut pause, mut missing_since) = (PAUSE_MIN, None::<Instant>);
    loop {
        sleep(pause).await;
        if let Some(address) = check().await {
            if missing_since.get_or_insert_with(Instant::now).elapsed() >= grace {
                let mut periods = periods.0.lock();
                if periods.len() >= ADDRESSES_MAX {
                    periods.pop_first();
                }
                periods.insert(peer, grace.max(PAUSE_MIN).saturating_mul(GRACE_FACTOR));
                return address;
            }
        } else {
            missing_since = None;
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
    use std::future::ready;
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::net::{TcpListener, TcpSocket};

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
        assert_eq!(
            until_moved(check, ELSEWHERE, &GracePeriods::default()).await,
            HERE
        );
        assert_eq!(*times.borrow(), [2, 6, 14, 30, 62, 126, 254, 510, 810, 1110]);
    }

    #[tokio::test(start_paused = true)]
    async fn partial_answers_stop_causing_reconnects_but_an_address_that_stays_away_is_left() {
        const DAY: Duration = Duration::from_secs(24 * 60 * 60);
        let (began, periods) = (Instant::now(), GracePeriods::default());
        let answer = || {
            if began.elapsed().as_secs() % 140 < 70 {
                HERE
            } else {
                ELSEWHERE
            }
        };
        let (mut peer, mut reconnects) = (HERE, 0);
        loop {
            let check = move || ready(Some(answer()).filter(|address| *address != peer));
            let Ok(next) = timeout(DAY, until_moved(check, peer, &periods)).await else {
                break;
            };
            (peer, reconnects) = (next, reconnects + 1);
            assert!(reconnects <= 12);
        }
        let new = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 3));
        let moved = until_moved(|| ready(Some(new)), peer, &periods);
        assert_eq!(timeout(DAY / 24, moved).await.unwrap(), new);
        let moved = until_moved(|| ready(Some(peer)), new, &periods);
        assert_eq!(timeout(PAUSE_MIN * 2, moved).await.unwrap(), peer);
    }

    #[tokio::test]
    async fn a_connection_to_an_old_address_carries_data_and_then_breaks() {
        let (_listener, address) = server().await;
        let (socket, mut wrong_server) = duplex(1);
        let name = address.to_string().parse().unwrap();
        let mut socket = BreakableSocket::new(
            socket,
            host_moved(name, ELSEWHERE, TIMEOUT, GracePeriods::default()),
        );
        socket.write_u8(1).await.unwrap();
        assert_eq!(wrong_server.read_u8().await.unwrap(), 1);
        wrong_server.write_u8(2).await.unwrap();
        assert_eq!(socket.read_u8().await.unwrap(), 2);
        let error = timeout(TIMEOUT, socket.read_u8()).await.unwrap().unwrap_err();
        assert_eq!(error.to_string(), format!("{address} has moved to {HERE}"));
    }
}
