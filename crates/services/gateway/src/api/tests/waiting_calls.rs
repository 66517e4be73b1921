//! Members that wait for their groups leave connections for others. This test uses real connections.

use std::time::Duration;

use futures::future::join_all;
use strom_kafka_codec::messages::{HeartbeatRequest, JoinGroupRequest};
use strom_proto::v1::broker_control_server::BrokerControlServer;
use strom_proto::v1::group_coordinator_server::GroupCoordinatorServer;
use strom_tasks::Shutdown;
use strom_transport::{GrpcListener, Services};
use strom_types::coordinator_partition;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tonic::service::Routes;

use super::broker::FakeBroker;
use super::cluster::{Cluster, broker_record_at};

/// More concurrent calls than a server accepts on one connection.
const MEMBERS: usize = 1_600;
const PATIENCE: Duration = Duration::from_secs(60);

/// Serves a broker on a socket, like a separate process. Returns its endpoint.
async fn serve(broker: FakeBroker, shutdown: &Shutdown) -> String {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = socket.local_addr().unwrap().to_string();
    let routes = Routes::new(BrokerControlServer::new(broker.clone()))
        .add_service(GroupCoordinatorServer::new(broker));
    let services = Services::default();
    services.add(&["strom.v1.BrokerControl", "strom.v1.GroupCoordinator"], &routes);
    let shutdown = shutdown.clone();
    tokio::spawn(async move { GrpcListener::Tcp(socket).serve(&services, None, shutdown).await });
    endpoint
}

#[tokio::test]
async fn heartbeats_do_not_wait_behind_parked_members() {
    let cluster = Cluster::with_topics().await;
    let broker = FakeBroker::new(1);
    broker.script(|script| script.parks_joins = true);
    let shutdown = Shutdown::new();
    let endpoint = serve(broker.clone(), &shutdown).await;
    let at = cluster
        .controller
        .commit(vec![broker_record_at(1, false, endpoint)]);
    cluster.wait_for(at).await;
    let group = (0..)
        .map(|n| format!("group-{n}"))
        .find(|group| coordinator_partition(group, 2) == 0);
    let group = group.unwrap();
    let join = JoinGroupRequest {
        group_id: group.clone().into(),
        protocol_type: "consumer".into(),
        ..Default::default()
    };
    let heartbeat = HeartbeatRequest {
        group_id: group.clone().into(),
        ..Default::default()
    };
    let joins = join_all((0..MEMBERS).map(|_| cluster.send(9, &join)));
    let others = async {
        while broker.count("join_group") < MEMBERS {
            sleep(Duration::from_millis(10)).await;
        }
        cluster.send(4, &heartbeat).await.error_code
    };
    tokio::select! {
        _ = joins => panic!("the members' group is not complete"),
        code = timeout(PATIENCE, others) => assert_eq!(code, Ok(0)),
    }
    shutdown.trigger("the test is over");
}
