//! Tests of the admin server over HTTP.

use std::net::SocketAddr;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use strom_tasks::{Clock, ManualClock, Shutdown};
use strom_types::{Mono, WallMs};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::{Admin, BuildInfo, GatewayReports, Metrics, Probes, Report};

struct Server {
    address: SocketAddr,
    probes: Probes,
    metrics: Metrics,
    gateway: GatewayReports,
    replication: Report,
    hand: ManualClock,
    shutdown: Shutdown,
    task: JoinHandle<std::io::Result<()>>,
}

async fn server() -> Server {
    server_with(None).await
}

async fn server_with(token: Option<&str>) -> Server {
    let (clock, hand) = Clock::manual(Mono(0), WallMs(1_700_000_000_500));
    let build = BuildInfo {
        version: "1.2.3",
        roles: "broker,gateway".to_owned(),
    };
    let (gateway, replication) = (GatewayReports::default(), Report::default());
    let (probes, metrics) = (Probes::new(clock.clone()), Metrics::new(&clock, build));
    let admin = Admin {
        probes: probes.clone(),
        metrics: metrics.clone(),
        gateway: gateway.clone(),
        replication: replication.clone(),
        token: token.map(str::to_owned),
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    let shutdown = Shutdown::new();
    let task = tokio::spawn(admin.run(listener, shutdown.clone()));
    Server {
        address,
        probes,
        metrics,
        gateway,
        replication,
        hand,
        shutdown,
        task,
    }
}

/// Returns the status, the headers and the body.
async fn fetch(address: SocketAddr, path: &str) -> (u16, String, String) {
    fetch_with(address, path, "").await
}

/// `headers` consists of complete lines.
async fn fetch_with(address: SocketAddr, path: &str, headers: &str) -> (u16, String, String) {
    let mut stream = TcpStream::connect(address).await.expect("connected");
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\n{headers}Connection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.expect("read");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    let status = head
        .split(' ')
        .nth(1)
        .expect("a status")
        .parse()
        .expect("a number");
    (status, head.to_ascii_lowercase(), body.to_owned())
}

#[tokio::test]
async fn probes_return_the_reported_health() {
    let server = server().await;
    let probe = async |path| {
        let (status, _, body) = fetch(server.address, path).await;
        (status, body)
    };
    assert_eq!(probe("/livez").await, (200, "ok\n".to_owned()));
    assert_eq!(probe("/startupz").await, (503, "starting\n".to_owned()));
    server.probes.set_not_ready("broker", "no controller");
    server.probes.set_started();
    assert_eq!(probe("/startupz").await.0, 200);
    assert_eq!(
        probe("/readyz").await,
        (503, "broker: no controller\n".to_owned())
    );
    server.probes.set_ready("broker");
    assert_eq!(probe("/readyz").await, (200, "ok\n".to_owned()));
    server.probes.set_degraded("broker", "the disk is full");
    assert_eq!(
        probe("/readyz").await,
        (200, "ok\nbroker: the disk is full\n".to_owned())
    );
    server.probes.liveness_probe("raft", Duration::from_secs(1));
    server.hand.advance(Duration::from_secs(2));
    assert_eq!(
        probe("/livez").await,
        (503, "raft: no sign of life for 2000 ms\n".to_owned())
    );
    assert_eq!(probe("/nothing").await.0, 404);
}

#[tokio::test]
async fn metrics_are_open_metrics_text_for_clients_that_accept_it() {
    let server = server().await;
    let requests = Counter::<u64>::default();
    server.metrics.register(|registry| {
        registry.register("strom_requests", "Requests", requests.clone());
    });
    requests.inc_by(3);
    // The header of Prometheus.
    let accept =
        "Accept: application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.2\r\n";
    let (status, head, body) = fetch_with(server.address, "/metrics", accept).await;
    assert_eq!(status, 200);
    assert!(
        head.contains("content-type: application/openmetrics-text; version=1.0.0; charset=utf-8"),
        "{head}"
    );
    for line in [
        "strom_requests_total 3",
        "strom_build_info{version=\"1.2.3\",roles=\"broker,gateway\"} 1",
        "process_start_time_seconds 1700000000.5",
    ] {
        assert!(body.lines().any(|found| found == line), "{line} in {body}");
    }
    for name in [
        "process_resident_memory_bytes ",
        "process_cpu_seconds_total ",
        "process_open_fds ",
        "process_max_fds ",
        "strom_memory_limit_bytes ",
        "strom_memory_used_bytes ",
    ] {
        let value = body.lines().find_map(|line| line.strip_prefix(name));
        assert!(
            value
                .and_then(|value| value.parse::<f64>().ok())
                .is_some_and(|value| value > 0.0),
            "{name} in {body}"
        );
    }
    assert!(body.ends_with("# EOF\n"));

    for accept in [
        "",
        "Accept: */*\r\n",
        "Accept: text/plain;version=0.0.4;q=0.3\r\n",
    ] {
        let (status, head, body) = fetch_with(server.address, "/metrics", accept).await;
        assert_eq!(status, 200);
        let text = "content-type: text/plain; version=0.0.4; charset=utf-8";
        assert!(head.contains(text), "{accept}: {head}");
        for line in [
            "strom_requests_total 3",
            "# TYPE strom_requests_total counter",
            "# TYPE strom_build_info gauge",
        ] {
            assert!(body.lines().any(|found| found == line), "{line} in {body}");
        }
    }
}

#[tokio::test]
async fn status_is_json() {
    let server = server().await;
    server.probes.set_started();
    server.probes.set_degraded("broker", "the disk is full");
    server.probes.set_not_ready("controller", "no leader");
    let (status, head, body) = fetch(server.address, "/status").await;
    assert_eq!(status, 200);
    assert!(head.contains("content-type: application/json"));
    let body: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!(body["ready"], false);
    assert_eq!(body["not_ready"], serde_json::json!(["controller: no leader"]));
    assert_eq!(body["degraded"], serde_json::json!(["broker: the disk is full"]));
}

#[tokio::test]
async fn only_a_gateway_reports_slow_requests() {
    let server = server().await;
    let (status, _, body) = fetch(server.address, "/slow-requests").await;
    assert_eq!((status, body.trim()), (404, "no gateway runs in this process"));
    server
        .gateway
        .slow_requests
        .answer_with(|| serde_json::json!({ "requests": [] }));
    let (status, head, body) = fetch(server.address, "/slow-requests").await;
    assert_eq!(status, 200);
    assert!(head.contains("content-type: application/json"));
    let body: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!(body, serde_json::json!({ "requests": [] }));
}

#[tokio::test]
async fn only_probes_need_no_token() {
    let server = server_with(Some("secret")).await;
    server.probes.set_started();
    for path in ["/livez", "/readyz", "/startupz"] {
        assert_eq!(fetch(server.address, path).await.0, 200, "{path}");
    }
    let GatewayReports {
        slow_requests,
        clients,
        traffic,
        backup,
    } = &server.gateway;
    for report in [slow_requests, clients, traffic, backup, &server.replication] {
        report.answer_with(|| serde_json::json!({}));
    }
    for path in [
        "/metrics",
        "/status",
        "/slow-requests",
        "/clients",
        "/traffic",
        "/backup",
        "/replication",
    ] {
        let status = async |headers| fetch_with(server.address, path, headers).await.0;
        assert_eq!(status("Authorization: Bearer secret\r\n").await, 200, "{path}");
        for wrong in [
            "",
            "Authorization: Bearer \r\n",
            "Authorization: Bearer secre\r\n",
            "Authorization: Bearer secrets\r\n",
            "Authorization: Basic secret\r\n",
        ] {
            assert_eq!(status(wrong).await, 401, "{path} {wrong}");
        }
    }
}

#[tokio::test]
async fn the_server_stops_with_the_process() {
    let server = server().await;
    assert_eq!(fetch(server.address, "/livez").await.0, 200);
    server.shutdown.trigger("test");
    tokio::time::timeout(Duration::from_secs(10), server.task)
        .await
        .unwrap()
        .unwrap()
        .unwrap();
    assert!(TcpStream::connect(server.address).await.is_err());
}
