//! Starts the binary with the configuration files, environment variables and networks that users have.

use std::net::{Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::node::{Node, strom};

const BITNAMI: [(&str, &str); 6] = [
    ("ALLOW_PLAINTEXT_LISTENER", "yes"),
    ("KAFKA_CFG_NODE_ID", "0"),
    ("KAFKA_CFG_PROCESS_ROLES", "controller,broker"),
    ("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", "0@kafka:9093"),
    ("KAFKA_CFG_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    (
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP",
        "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    ),
];

/// Starts a node on a free port. Another process may take the port first, so this tries several ports.
fn start_on_a_free_port(start: impl Fn(u16) -> Result<Node, String>) -> (Node, u16) {
    let mut log = String::new();
    for _ in 0..5 {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let port = listener.local_addr().expect("bound").port();
        drop(listener);
        match start(port) {
            Ok(node) => return (node, port),
            Err(why) => log = why,
        }
    }
    panic!("the node did not start: {log}");
}

#[test]
fn older_files_and_variables_set_the_node_id_by_broker_id() {
    let old = "broker.id=3\nlisteners=PLAINTEXT://127.0.0.1:0\nzookeeper.connect=localhost:2181\n\
               confluent.support.metrics.enable=true\n";
    let node = Node::start(&["server"], old, &[]);
    assert_eq!(node.brokers()[0]["id"], 3);
    assert!(
        node.log()
            .contains("Unknown broker config name: confluent.support.metrics.enable"),
        "{}",
        node.log()
    );
    let listener = "listeners=PLAINTEXT://127.0.0.1:0\n";
    for variable in ["KAFKA_BROKER_ID", "KAFKA_CFG_BROKER_ID"] {
        let node = Node::start(&["server"], listener, &[(variable, "3")]);
        assert_eq!(node.brokers()[0]["id"], 3, "{variable}");
    }
}

#[test]
fn broker_id_does_not_renumber_data() {
    let listener = "listeners=PLAINTEXT://127.0.0.1:0\n";
    let node = Node::start(&["server"], listener, &[]);
    assert_eq!(node.brokers()[0]["id"], 0);
    let node = node.restart(&["server"], &format!("{listener}broker.id=3\n"));
    assert_eq!(node.brokers()[0]["id"], 0);
    let expected = "node.id = 0 (from the data directory, which broker.id does not renumber)";
    assert!(node.log().contains(expected), "{}", node.log());
}

#[test]
fn the_port_variable_of_applications_does_not_change_the_node() {
    let (node, port) = start_on_a_free_port(|port| {
        let properties = format!("port={port}\n");
        Node::try_start(&["standalone"], &properties, &[("KAFKA_PORT", "9092")])
    });
    assert_eq!(node.kafka, (Ipv4Addr::LOCALHOST, port).into());
}

#[test]
fn an_advertised_listener_without_a_host_gets_the_machine_name() {
    let (node, port) = start_on_a_free_port(|port| {
        let listeners = format!("PLAINTEXT://:{port},CONTROLLER://:9093");
        let advertised = format!("PLAINTEXT://:{port}");
        let mut environment = BITNAMI.to_vec();
        environment.push(("KAFKA_CFG_LISTENERS", &listeners));
        environment.push(("KAFKA_CFG_ADVERTISED_LISTENERS", &advertised));
        Node::try_start(&["server"], "", &environment)
    });
    let broker = &node.brokers()[0];
    assert_eq!(broker["host"], strom_settings::machine_name());
    assert_eq!(broker["port"], port);
}

#[test]
fn an_advertised_address_of_another_cluster_is_a_finding() {
    let other = Node::start(&["server"], "listeners=PLAINTEXT://127.0.0.1:0\n", &[]);
    let (_node, port) = start_on_a_free_port(|port| {
        let properties = format!(
            "listeners=PLAINTEXT://127.0.0.1:{port}\nadvertised.listeners=PLAINTEXT://{}\n",
            other.kafka
        );
        Node::try_start(&["server"], &properties, &[])
    });
    let health = strom(&["cluster", "health", "-b", &format!("127.0.0.1:{port}")]);
    let text = String::from_utf8_lossy(&health.stdout);
    let expected = format!("{}: it belongs to another cluster", other.kafka);
    assert!(text.contains(&expected), "{text}");
}

#[test]
fn a_listener_without_a_host_serves_ipv4_and_ipv6() {
    let node = Node::start(&["server", "--admin", ":0"], "listeners=PLAINTEXT://:0\n", &[]);
    for port in [node.kafka.port(), node.admin.port()] {
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("IPv4");
        // Some machines have no IPv6.
        if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
            TcpStream::connect((Ipv6Addr::LOCALHOST, port)).expect("IPv6");
        }
    }
}

#[test]
fn variables_of_kubernetes_services_do_not_configure_the_node() {
    for service in ["STROM", "KAFKA"] {
        let links = [
            ("SERVICE_HOST", "10.96.0.12"),
            ("SERVICE_PORT_CLIENTS", "9092"),
            ("PORT", "tcp://10.96.0.12:9092"),
            ("PORT_9092_TCP_ADDR", "10.96.0.12"),
        ];
        let links = links.map(|(name, value)| (format!("{service}_{name}"), value));
        let links: Vec<(&str, &str)> = links
            .iter()
            .map(|(name, value)| (name.as_str(), *value))
            .collect();
        let node = Node::start(&["standalone", "--kafka", "127.0.0.1:0"], "", &links);
        assert!(node.kafka.ip().is_loopback());
    }
}

#[test]
fn a_missing_console_is_explained() {
    let login = "listeners=SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=PLAIN\n\
                 listener.name.sasl_plaintext.plain.sasl.jaas.config=\
                 PlainLoginModule required user_alice=\"secret\";\n";
    let mut node = Node::start(&["standalone", "--console", "127.0.0.1:0"], login, &[]);
    let startup_message = node.startup_message();
    assert!(
        startup_message[0].contains("console none: clients need TLS or a login"),
        "{startup_message:?}"
    );
    let tried = startup_message
        .iter()
        .filter(|line| line.ends_with("--command-config FILE"));
    assert_eq!(tried.count(), 4, "{startup_message:?}");

    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let address = taken.local_addr().expect("bound").to_string();
    let folder = tempfile::tempdir().expect("a directory");
    let data = folder.path().display().to_string();
    let start = [
        "standalone",
        "--kafka",
        "127.0.0.1:0",
        "--admin",
        "127.0.0.1:0",
        "--data-dir",
        &data,
    ];
    for address in [address.as_str(), "nowhere"] {
        let refused = strom(&[&start[..], &["--console", address]].concat());
        let stderr = String::from_utf8_lossy(&refused.stderr);
        assert!(
            !refused.status.success() && stderr.contains(&format!("--console {address}: ")),
            "{stderr}"
        );
    }
}

#[test]
fn the_log_has_the_texts_that_testcontainers_waits_for() {
    let node = Node::start(
        &["server"],
        "broker.id=3\nlisteners=PLAINTEXT://127.0.0.1:0\n",
        &[],
    );
    let log = node.log();
    for text in [
        "Transitioning from RECOVERY to RUNNING",
        "[KafkaServer id=3] started",
        "Kafka Server started",
    ] {
        assert_eq!(log.matches(text).count(), 1, "{log}");
    }
}

#[test]
fn missing_ca_certificates_are_named_as_the_cause() {
    let properties = "listeners=PLAINTEXT://127.0.0.1:0\nstrom.backup.enable=true\nstrom.object.store.url=s3://logs\n\
                      strom.object.store.options=aws_endpoint=https://127.0.0.1:0\n";
    let variables = [
        ("SSL_CERT_FILE", "/dev/null"),
        ("SSL_CERT_DIR", ""),
        ("AWS_ACCESS_KEY_ID", "key"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
    ];
    let log = Node::try_start(&["server"], properties, &variables)
        .err()
        .expect("a failure");
    assert!(log.contains("No CA certificates"), "{log}");
}

#[test]
fn a_full_disk_is_reported_and_the_node_stays_ready() {
    // More than the free space of any disk.
    let full = format!(
        "listeners=PLAINTEXT://127.0.0.1:0\nstrom.disk.reserve.bytes={}\n",
        1_u64 << 60
    );
    let node = Node::start(&["server"], &full, &[]);
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let asked = strom(&["healthcheck", "--admin", &node.admin.to_string()]);
        let answer = String::from_utf8_lossy(&asked.stdout).into_owned();
        assert!(asked.status.success(), "{answer}");
        if answer.contains("broker: the disk of ") && answer.contains("writes are rejected, reads are served")
        {
            break;
        }
        assert!(Instant::now() < deadline, "{answer}");
        sleep(Duration::from_millis(50));
    }
}

#[test]
fn config_check_validates_files_without_starting_a_node() {
    let folder = tempfile::tempdir().expect("a directory");
    let check = |text: &str| {
        let file = folder.path().join("server.properties");
        std::fs::write(&file, text).expect("written");
        let output = strom(&["config", "check", "-o", "json", &file.display().to_string()]);
        let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
        let keys = report["keys"].as_array().expect("keys").iter();
        let verdicts: Vec<String> = keys
            .map(|key| format!("{} {}", key["key"], key["verdict"]).replace('"', ""))
            .collect();
        (output.status.code(), verdicts, report)
    };
    let (code, verdicts, _) = check("broker.id=1\nnum.io.threads=8\nretention.ms=5\nssl.key.password=x\n");
    assert_eq!(
        (code, verdicts),
        (
            Some(0),
            vec![
                "broker.id honoured".to_owned(),
                "num.io.threads ignored".to_owned(),
                "retention.ms unknown".to_owned(),
                "ssl.key.password honoured".to_owned()
            ]
        )
    );
    let (code, verdicts, _) = check("num.partitions=many\nstrom.log.levle=info\n");
    assert_eq!(code, Some(1));
    assert_eq!(verdicts, ["num.partitions wrong", "strom.log.levle wrong"]);
    let (code, _, report) = check("listeners=SASL_SSL://:9092\n");
    assert_eq!(code, Some(1));
    assert!(
        report["problem"]
            .as_str()
            .expect("a problem")
            .contains("SASL_SSL"),
        "{report}"
    );
}
