//! Tests of connections between services: which servers a client accepts, and certificates that are replaced at run
//! time.

use std::fs::copy;
use std::sync::Arc;

use strom_grpc_client::{ControllerClient, Peers, Transport};
use strom_proto::access;
use strom_proto::v1::DescribeQuorumRequest;
use strom_proto::v1::raft_client::RaftClient;
use strom_settings::{Sources, load};
use strom_tasks::{Clock, Shutdown};
use strom_telemetry::{BuildInfo, Metrics};
use strom_testkit::{Authority, Credentials};
use strom_transport::{
    CallerGuard, ConnectionTimeouts, Connector, Endpoint, GrpcListener, InternalTls, Route, Services,
};
use strom_types::{BrokerId, Identity};
use tempfile::TempDir;
use tokio::io::{copy_bidirectional, duplex};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Starts a server without any gRPC service.
async fn serve(tls: InternalTls) -> (String, JoinHandle<()>) {
    let guard = CallerGuard::new(tls, access::callers);
    let listener = GrpcListener::bind(&Endpoint::tcp("127.0.0.1", 0)).await.unwrap();
    let GrpcListener::Tcp(socket) = &listener else {
        panic!("a TCP listener");
    };
    let address = socket.local_addr().unwrap().to_string();
    let served = tokio::spawn(async move {
        listener
            .serve(&Services::default(), Some(guard), Shutdown::new())
            .await
            .unwrap();
    });
    (address, served)
}

/// Calls the server as a controller would and returns the error message.
async fn call(peers: &Peers, address: &str) -> String {
    call_on(peers.any_node(address).unwrap()).await
}

async fn call_on(transport: Transport) -> String {
    let outcome = RaftClient::new(transport).send(tokio_stream::empty()).await;
    format!("{:?}", outcome.unwrap_err())
}

fn replace(old: &Credentials, new: &Credentials) {
    for (old, new) in [
        (&old.certificate, &new.certificate),
        (&old.key, &new.key),
        (&old.authority, &new.authority),
    ] {
        copy(new, old).unwrap();
    }
}

#[tokio::test]
async fn new_connections_use_the_newest_files() {
    let dir = TempDir::new().unwrap();
    let authority = Authority::new(dir.path(), "first");
    let server = authority.issue("server", &[Identity::Controller]);
    let server_tls = server.tls();
    let (address, served) = serve(server_tls.clone()).await;
    let old = || Peers::secured(Some(authority.issue("old", &[Identity::Controller]).tls()));
    let met = |outcome: &str| outcome.contains("does not run here");
    assert!(met(&call(&old(), &address).await));
    assert!(!server_tls.reload().unwrap(), "nothing has changed");

    let other_dir = TempDir::new().unwrap();
    let next = Authority::new(other_dir.path(), "next");
    replace(&server, &next.issue("server", &[Identity::Controller]));
    assert!(server_tls.reload().unwrap());
    let new = Peers::secured(Some(next.issue("new", &[Identity::Controller]).tls()));
    assert!(met(&call(&new, &address).await));
    // This client trusts the new authority, but the old one signed its certificate.
    assert!(!met(&call(&old(), &address).await));

    // An invalid file changes nothing.
    std::fs::write(&server.certificate, "no certificate").unwrap();
    server_tls.reload().unwrap_err();
    let again = Peers::secured(Some(next.issue("again", &[Identity::Controller]).tls()));
    assert!(met(&call(&again, &address).await));
    served.abort();
}

/// Gateways do not serve internal calls, so a server with a gateway's certificate is not genuine.
#[tokio::test]
async fn a_server_must_be_a_controller_or_a_broker() {
    let dir = TempDir::new().unwrap();
    let authority = Authority::new(dir.path(), "authority");
    for (identity, good) in [(Identity::Gateway, false), (Identity::Broker(BrokerId(3)), true)] {
        let server = authority.issue("server", &[identity]);
        let (address, served) = serve(server.tls()).await;
        let peers = Peers::secured(Some(authority.issue("caller", &[Identity::Controller]).tls()));
        let outcome = call(&peers, &address).await;
        // The server does not implement the service. The caller sees this error only after a successful handshake.
        assert_eq!(
            outcome.contains("does not run here"),
            good,
            "{identity}: {outcome}"
        );
        served.abort();
    }
}

#[tokio::test]
async fn a_server_must_be_the_one_that_is_called() {
    let dir = TempDir::new().unwrap();
    let authority = Authority::new(dir.path(), "authority");
    let brokers = [3, 4].map(|id| Identity::Broker(BrokerId(id)));
    let (address, served) = serve(authority.issue("server", &brokers).tls()).await;
    let tls = authority.issue("caller", &[Identity::Controller]).tls();
    let build = BuildInfo {
        version: "test",
        roles: String::new(),
    };
    let metrics = Metrics::new(&Clock::system(), build);
    tls.register_metrics(&metrics);
    let peers = Peers::secured(Some(tls));
    // The calls to broker 5 must not use the connections that are open by then.
    for (id, expected) in [
        (3, "does not run here"),
        (4, "does not run here"),
        (5, "WrongServer"),
    ] {
        let id = BrokerId(id);
        for transport in [
            peers.control(id, &address),
            peers.data(id, &address),
            peers.replication(id, &address, 0),
        ] {
            let outcome = call_on(transport.unwrap()).await;
            assert!(outcome.contains(expected), "{id}: {outcome}");
        }
    }
    let mut controller = ControllerClient::new(peers, vec![address]).stub().unwrap();
    let outcome = format!("{:?}", controller.describe_quorum(DescribeQuorumRequest {}).await);
    assert!(outcome.contains("WrongServer"), "{outcome}");
    let text = metrics.encode().unwrap();
    assert!(
        text.contains("strom_grpc_refused_total{reason=\"server\"} 4"),
        "{text}"
    );
    served.abort();
}

#[tokio::test]
async fn a_tunnel_must_end_at_the_broker_that_is_called() {
    let dir = TempDir::new().unwrap();
    let authority = Authority::new(dir.path(), "authority");
    let [three, five] = [3, 5].map(|id| Identity::Broker(BrokerId(id)));
    let (address, served) = serve(authority.issue("server", &[three]).tls()).await;
    let tls = authority.issue("caller", &[Identity::Gateway]).tls();
    let connector = Connector::new(address.parse().unwrap(), Some(tls), ConnectionTimeouts::SERVICES);
    let route = watch::Sender::new(Route::Tunnel(Arc::new(move || {
        let address = address.clone();
        Box::pin(async move {
            let mut socket = TcpStream::connect(address).await?;
            let (near, mut far) = duplex(1 << 16);
            tokio::spawn(async move { copy_bidirectional(&mut far, &mut socket).await });
            Ok(near)
        })
    })));
    let connector = connector.unwrap().with_route(route.subscribe());
    assert!(connector.clone().expecting([three]).open_socket().await.is_ok());
    let error = connector
        .expecting([five])
        .open_socket()
        .await
        .err()
        .unwrap()
        .to_string();
    assert!(
        error.ends_with("names strom://broker/3, not strom://broker/5"),
        "{error}"
    );
    served.abort();
}

#[test]
fn a_certificate_must_name_the_process_that_uses_it() {
    let dir = TempDir::new().unwrap();
    let authority = Authority::new(dir.path(), "authority");
    let two = [Identity::Controller, Identity::Broker(BrokerId(3))];
    let settings = load(&Sources {
        flags: authority.issue("node", &two).settings(),
        ..Sources::default()
    })
    .unwrap();
    for (own, good) in [
        (two.to_vec(), true),
        (vec![Identity::Broker(BrokerId(3))], true),
        (vec![Identity::Broker(BrokerId(4))], false),
        (vec![Identity::Controller, Identity::Gateway], false),
    ] {
        let loaded = InternalTls::from_settings(&settings, own.clone());
        assert_eq!(loaded.is_ok(), good, "{own:?}");
    }
}
