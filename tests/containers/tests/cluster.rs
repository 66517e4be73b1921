//! Three controllers, three brokers and two gateways as containers in a private network, and their faults.

use std::collections::BTreeMap;

use testcontainers::bollard::Docker;
use testcontainers::bollard::models::{NetworkConnectRequest, NetworkDisconnectRequest};
use testcontainers::core::ContainerPort;
use testcontainers::runners::AsyncRunner;
use testcontainers::{ContainerAsync, ContainerRequest, GenericImage, ImageExt};
use tokio::process::Command;

use crate::image::image;

const CLUSTER_ID: &str = "c3Ryb20tY29udGFpbmVyMA";
/// The gateways' ports on this machine. Broker N is at the port + 1 + N. They are below the kernel's ephemeral ports.
const GATEWAY_PORTS: [u16; 2] = [29092, 29192];

#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    Kill,
    Pause,
    /// The container keeps running, without a network.
    Disconnect,
    /// The container is killed, and its name resolves to a broker, as if that broker had taken over its address.
    ReuseAddress,
}

/// The containers and their network are removed when this is dropped.
pub(crate) struct Cluster {
    docker: Docker,
    network: String,
    nodes: BTreeMap<String, ContainerAsync<GenericImage>>,
}

pub(crate) fn bootstrap() -> String {
    GATEWAY_PORTS.map(|port| format!("127.0.0.1:{port}")).join(",")
}

impl Cluster {
    pub(crate) async fn start() -> Self {
        let mut cluster = Cluster {
            docker: Docker::connect_with_defaults().expect("a Docker engine"),
            network: format!("strom-{}", std::process::id()),
            nodes: BTreeMap::new(),
        };
        for (role, first_id) in [("controller", 9000), ("broker", 0)] {
            for n in 0..3 {
                let name = format!("{role}-{n}");
                let node = (image().with_cmd([role]))
                    .with_env_var("STROM_NODE_ID", (first_id + n).to_string())
                    .with_env_var("STROM_GRPC_LISTENER", "0.0.0.0:9190")
                    .with_env_var("STROM_GRPC_ADVERTISED", format!("{}:9190", cluster.host(&name)));
                cluster.add(name, node).await;
            }
        }
        for (n, port) in GATEWAY_PORTS.into_iter().enumerate() {
            let node = (image().with_cmd(["gateway"]))
                .with_env_var("STROM_LISTENERS", format!("PLAINTEXT://0.0.0.0:{port}"))
                .with_env_var(
                    "STROM_ADVERTISED_LISTENERS",
                    format!("PLAINTEXT://127.0.0.1:{port}"),
                )
                .with_env_var("STROM_KAFKA_BROKER_PORTS", (port + 1).to_string());
            let node = (port..=port + 3).fold(node, |node, port| {
                node.with_mapped_port(port, ContainerPort::Tcp(port))
            });
            cluster.add(format!("gateway-{n}"), node).await;
        }
        cluster
    }

    fn host(&self, name: &str) -> String {
        format!("{}-{name}", self.network)
    }

    async fn add(&mut self, name: String, node: ContainerRequest<GenericImage>) {
        let voters = [0, 1, 2].map(|n| format!("900{n}@{}:9190", self.host(&format!("controller-{n}"))));
        let node = node
            .with_container_name(self.host(&name))
            .with_network(&self.network)
            .with_env_var("STROM_CLUSTER_ID", CLUSTER_ID)
            .with_env_var("STROM_CONTROLLER_BOOTSTRAP", voters.join(","))
            .with_env_var("STROM_GRPC_SECURITY_PROTOCOL", "PLAINTEXT")
            .with_env_var("STROM_DEFAULT_REPLICATION_FACTOR", "3")
            .with_env_var("STROM_MIN_INSYNC_REPLICAS", "2");
        self.nodes
            .insert(name, node.start().await.expect("the container starts"));
    }

    pub(crate) async fn cause(&self, fault: Fault, name: &str) {
        let node = &self.nodes[name];
        match fault {
            Fault::Kill => self.docker.kill_container(node.id(), None).await.expect("killed"),
            Fault::Pause => node.pause().await.expect("paused"),
            Fault::Disconnect => {
                let request = NetworkDisconnectRequest {
                    container: node.id().to_owned(),
                    ..NetworkDisconnectRequest::default()
                };
                let disconnected = self.docker.disconnect_network(&self.network, request);
                disconnected.await.expect("disconnected");
            }
            Fault::ReuseAddress => {
                let (_, n) = name.split_once('-').expect("ROLE-NUMBER");
                // The next broker is the next victim, and its end would break the wrong connections.
                let previous = format!("broker-{}", (n.parse::<u8>().expect("a number") + 2) % 3);
                let address = self.nodes[&previous].get_bridge_ip_address().await;
                let line = format!("{} {}", address.expect("an address"), self.host(name));
                self.run_on_all(&format!("echo {line} >> /etc/hosts")).await;
                self.docker.kill_container(node.id(), None).await.expect("killed");
            }
        }
    }

    pub(crate) async fn repair(&self, fault: Fault, name: &str) {
        let node = &self.nodes[name];
        match fault {
            Fault::Kill => node.start().await.expect("started"),
            Fault::Pause => node.unpause().await.expect("resumed"),
            Fault::Disconnect => {
                let request = NetworkConnectRequest {
                    container: node.id().to_owned(),
                    ..NetworkConnectRequest::default()
                };
                let connected = self.docker.connect_network(&self.network, request);
                connected.await.expect("connected");
            }
            Fault::ReuseAddress => {
                node.start().await.expect("started");
                // The file is a mount point, so `sed -i` cannot replace it.
                let others = format!("grep -v {} /etc/hosts", self.host(name));
                self.run_on_all(&format!("others=$({others}) && echo \"$others\" > /etc/hosts"))
                    .await;
            }
        }
    }

    /// Runs a shell script as root in each running container.
    async fn run_on_all(&self, script: &str) {
        for (name, node) in &self.nodes {
            if node.is_running().await.expect("a state") {
                let words = ["exec", "--user=0", node.id(), "sh", "-c", script];
                let status = Command::new("docker").args(words).status().await;
                assert!(status.expect("docker runs").success(), "{name}: {script}");
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for (name, node) in &self.nodes {
                eprintln!("---- {name}");
                let _ = std::process::Command::new("docker")
                    .args(["logs", "--tail=15", node.id()])
                    .status();
            }
        }
    }
}
