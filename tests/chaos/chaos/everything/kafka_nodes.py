"""Apache Kafka as the source of a mirror, with the jars of tests/compat."""

import pathlib
import subprocess

import java

from chaos.everything.client import Client
from chaos.everything.nodes import DEADLINE_S, Nodes
from harness.nodes import Node


class KafkaNodes(Nodes):
    """Two brokers. The first one is also the controller, which saves a JVM."""

    def __init__(self, directory: pathlib.Path, base_port: int) -> None:
        super().__init__(directory, pathlib.Path("java"), base_port, brokers=2)
        self.all, self.controllers = self.brokers, self.brokers[:1]
        self.bootstrap = self.broker_address(0)

    def _command(self, node: Node) -> list[str]:
        file = self.data_dir(node).with_suffix(".properties")
        if not file.exists():
            file.write_text("".join(f"{key}={value}\n" for key, value in self._properties(node).items()))
            formatting = java.command("kafka.tools.StorageTool", "format", "-t", self.cluster_id, "-c", file)
            subprocess.run(formatting, stdout=subprocess.DEVNULL, check=True, timeout=DEADLINE_S)
        return java.command("kafka.Kafka", file)

    def _properties(self, node: Node) -> dict[str, object]:
        listener, voter = f"PLAINTEXT://{self.broker_address(node[1])}", f"127.0.0.1:{self.base_port}"
        is_controller = node in self.controllers
        return self.settings | {
            "node.id": node[1], "process.roles": "broker,controller" if is_controller else "broker",
            "listeners": f"{listener},CONTROLLER://{voter}" if is_controller else listener,
            "advertised.listeners": listener, "controller.quorum.voters": f"0@{voter}",
            "controller.listener.names": "CONTROLLER", "log.dirs": self.data_dir(node),
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "broker.session.timeout.ms": 3000, "broker.heartbeat.interval.ms": 500, "log.cleaner.enable": "false",
        }

    def _is_ready(self, node: Node) -> bool:
        self._expect_running(node)
        return Client(self.broker_address(node[1])).placements() is not None
