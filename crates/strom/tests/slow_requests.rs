//! A follower pauses: `strom trace slow` names it as the cause of a slow request.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::node::strom;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Much longer than any other phase of a request.
const PAUSE: Duration = Duration::from_secs(2);

/// A controller, two brokers and a gateway, each in its own process.
struct Cluster {
    dir: TempDir,
    /// The port of the gateway. `scripts/cluster` derives all other ports from it.
    base_port: u16,
}

/// Returns a base port whose derived ports are free, below the range of ephemeral ports.
fn free_base_port() -> u16 {
    let first = 20_000 + u16::try_from(std::process::id() % 37).expect("small") * 100;
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut bases = (first..32_000).step_by(300);
    let found = bases.find(|base| (0..100).all(|offset| is_free(base + offset)));
    found.expect("free ports between 20000 and 32000")
}

impl Cluster {
    fn start() -> Self {
        let cluster = Cluster {
            dir: tempfile::tempdir().expect("a directory"),
            base_port: free_base_port(),
        };
        let port = cluster.base_port.to_string();
        let size = [
            "--controllers",
            "1",
            "--brokers",
            "2",
            "--gateways",
            "1",
            "--base-port",
            &port,
        ];
        cluster.script(&[&["up"], &size[..]].concat());
        cluster
    }

    fn script(&self, arguments: &[&str]) {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/cluster");
        let done = Command::new(script)
            .args(arguments)
            .arg("--dir")
            .arg(self.dir.path())
            .env("STROM_BIN", env!("CARGO_BIN_EXE_strom"))
            .stdout(Stdio::null())
            .status();
        assert!(done.expect("the script runs").success(), "{arguments:?}");
    }

    /// The address at this distance from the base port.
    fn address(&self, offset: u16) -> String {
        format!("127.0.0.1:{}", self.base_port + offset)
    }

    /// Starts to write one record.
    fn produce(&self) -> std::process::Child {
        let mut producer = Command::new(env!("CARGO_BIN_EXE_strom"))
            .args(["produce", "orders", "-b", &self.address(0)])
            .env_clear()
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the binary runs");
        let mut input = producer.stdin.take().expect("a pipe");
        input.write_all(b"a record\n").expect("taken");
        producer
    }

    /// The number of records that a broker has appended for clients.
    fn appended_at(&self, broker: u64) -> Option<u64> {
        let offset = 60 + u16::try_from(broker).expect("a small id");
        let mut stream = TcpStream::connect(self.address(offset)).ok()?;
        let request = b"GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
        stream.write_all(request).ok()?;
        let mut metrics = String::new();
        stream.read_to_string(&mut metrics).ok()?;
        let series = "kafka_server_brokertopicmetrics_messagesin_total{topic=\"orders\"} ";
        metrics
            .lines()
            .find_map(|line| line.strip_prefix(series)?.parse().ok())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.script(&["down"]);
    }
}

fn run(arguments: &[&str]) -> String {
    let output = strom(arguments);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {stderr}");
    String::from_utf8(output.stdout).expect("text")
}

fn until(what: &str, holds: impl Fn() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < TIMEOUT, "{what}");
        sleep(Duration::from_millis(20));
    }
}

#[test]
fn the_follower_that_a_produce_waited_for_is_named() {
    let cluster = Cluster::start();
    let bootstrap = cluster.address(0);
    run(&[
        "topic",
        "create",
        "orders",
        "--partitions",
        "1",
        "--replication-factor",
        "2",
        // No slow disk takes part in the measurement.
        "--config",
        "strom.durability=page_cache",
        "-b",
        &bootstrap,
    ]);
    assert!(cluster.produce().wait().expect("it ends").success());
    let described = run(&["topic", "describe", "orders", "-o", "json", "-b", &bootstrap]);
    let described: Value = serde_json::from_str(&described).expect("JSON");
    let leader = &described[0]["partitions"][0]["leader"];
    let leader = leader
        .as_u64()
        .unwrap_or_else(|| panic!("no leader: {described}"));
    let follower = 1 - leader;

    cluster.script(&["pause", "broker", &follower.to_string()]);
    let mut producer = cluster.produce();
    until("the leader has the record", || {
        cluster.appended_at(leader) == Some(2)
    });
    sleep(PAUSE);
    cluster.script(&["resume", "broker", &follower.to_string()]);
    assert!(producer.wait().expect("it ends").success());

    let admin = cluster.address(80);
    let slow = [
        "trace", "slow", "--admin", &admin, "--api", "produce", "--topic", "orders",
    ];
    let reply = run(&[&slow[..], &["-o", "json"]].concat());
    let reply: Value = serde_json::from_str(&reply).expect("JSON");
    let slowest = &reply["requests"][0];
    let parts = slowest["parts"]
        .as_array()
        .unwrap_or_else(|| panic!("the request has no phases: {reply}"));
    let followers = parts.iter().find(|part| part["what"] == "followers");
    let followers = followers.unwrap_or_else(|| panic!("no follower: {slowest}"));
    assert_eq!(followers["broker"], follower);
    // The leader's own sync takes place during the pause, too.
    let sync = parts.iter().find(|part| part["what"] == "leader_sync");
    let waited_ms: f64 = [Some(followers), sync]
        .into_iter()
        .flatten()
        .filter_map(|part| part["ms"].as_f64())
        .sum();
    assert!(waited_ms >= PAUSE.as_secs_f64() * 1_000.0, "{slowest}");
    assert_eq!(slowest["partitions"][0], "orders-0");
    let table = run(&slow);
    assert!(
        table.contains(&format!("waiting for follower {follower}")),
        "{table}"
    );

    let stderr = strom(&slow).stderr;
    assert!(String::from_utf8_lossy(&stderr).starts_with(&format!("asked: {admin}\n")));

    assert_tools_discover_the_gateway(&cluster);

    let controller = cluster.address(50);
    let refused = strom(&["trace", "slow", "--admin", &controller]);
    let stderr = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && stderr.contains("it is not a gateway"),
        "{stderr}"
    );
}

fn assert_tools_discover_the_gateway(cluster: &Cluster) {
    let admin = cluster.address(80);
    let bootstrap = cluster.address(0);
    until("the cluster names the admin server of its gateway", || {
        let found = strom(&["trace", "slow", "-b", &bootstrap]);
        String::from_utf8_lossy(&found.stderr).starts_with(&format!("asked: {admin}\n"))
    });

    let subjects = |admin: &[&str]| {
        let doctor = strom(&[&["cluster", "doctor", "-b", &bootstrap, "-o", "json"][..], admin].concat());
        let checks: Vec<Value> = serde_json::from_slice(&doctor.stdout).expect("JSON");
        let of_nodes = checks.iter().filter(|check| {
            (check["check"] == "nodes" || check["check"] == "limits") && check["verdict"] != "skipped"
        });
        Vec::from_iter(of_nodes.filter_map(|check| check["subject"].as_str().map(str::to_owned)))
    };
    let is_gateway = |subject: &String| subject.starts_with("gateway ");
    until("the doctor checks the gateway without its admin port", || {
        subjects(&[]).iter().any(is_gateway)
    });
    let named = subjects(&["--admin", &admin]);
    assert!(
        named.contains(&admin) && !named.iter().any(is_gateway),
        "{named:?}"
    );
}
