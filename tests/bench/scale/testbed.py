"""The builds to measure, and their clusters."""

import argparse
import contextlib
import pathlib
import shutil
import subprocess
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from bench.scale.network import PrivateNetwork
from bench.servers.measurement import Clients, Target
from bench.servers.preparation import PAGE_CACHE, SAME_PRIORITY
from bench.servers.results import STROM
from bench.servers.throughput import RECORD_BYTES
from harness import ROOT
from harness.authority import Authority
from harness.nodes import Node, NodeProcesses, compile_c
from harness.ports import free_base_port

NATIVE = pathlib.Path(__file__).parent / "native"
# Added to the base port, for a gateway's TLS listener.
TLS_OFFSET = 20
UNLIMITED_RECORDS = 10**12
# `strom bench` continues with the next partition only after a full batch. With this size, each record fills one.
ROUND_ROBIN = ["--batch-size", str(RECORD_BYTES)]


def choices(*allowed: str) -> Callable[[str], list[str]]:
    """The type of an option with comma-separated words."""

    def parse(text: str) -> list[str]:
        if not set(text.split(",")).issubset(allowed):
            raise argparse.ArgumentTypeError(f"expected some of {','.join(allowed)}")
        return text.split(",")

    return parse


class StromCluster(NodeProcesses):
    """Separate processes that communicate through TCP. Without gateways, each broker has one in its process."""

    def _command(self, node: Node) -> list[str]:
        command = super()._command(node)
        if self.gateways or node not in self.brokers:
            return command
        listener = f"PLAINTEXT://127.0.0.1:{self.base_port + node[1]}"
        own = {
            "process.roles": "broker,gateway", "node.id": self.node_id(node), "log.dirs": self.data_dir(node),
            "strom.grpc.listener": self._grpc(node), "strom.controller.bootstrap": command[command.index("--controllers") + 1],
            "strom.cluster.id": self.cluster_id, "listeners": listener, "strom.kafka.direct.listeners": listener,
        }
        settings = [word for key, value in own.items() for word in ("--set", f"{key}={value}")]
        return [command[0], "server", *command[command.index("--admin") :], *settings]

    def controller_addresses(self) -> list[str]:
        return [self._grpc(node) for node in self.controllers]

    def secure(self, authority: Authority) -> tuple[str, pathlib.Path]:
        """Sets up mutual TLS between the processes, and a TLS listener. Returns its address and the clients' settings."""
        folder, port = self.dir / "certificates", self.base_port + TLS_OFFSET
        subprocess.run([ROOT / "scripts/certificates", folder, str(len(self.brokers))], check=True)
        listener = {
            "listeners": f"PLAINTEXT://{self.bootstrap},SSL://127.0.0.1:{port}", "ssl.keystore.location": authority.issue("gateway"),
            "strom.kafka.broker.ports": f"PLAINTEXT:{self.base_port + 1},SSL:{port + 1}",
        }

        def own_settings(node: Node) -> dict[str, object]:
            name = f"broker-{node[1]}" if node in self.brokers else node[0]
            files = {"certificate": f"{name}.crt", "key": f"{name}.key", "ca": "ca.crt"}
            internal = {f"strom.grpc.tls.{kind}.file": folder / file for kind, file in files.items()}
            return {**internal, **(listener if node in self.gateways else {})}

        self.own_settings.append(own_settings)
        properties = self.dir / "client.properties"
        properties.write_text(f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={authority.certificate}\n")
        return f"127.0.0.1:{port}", properties

    def start_target(self, name: str) -> Target:
        self.start(*self.all)
        target = Target(name, self.bootstrap, [process.pid for process in self.processes.values()])
        target.cached = [PAGE_CACHE]
        return target


class Testbed:
    """`builds` has the binaries by their names. The logs of all servers are copied to `logs`."""

    def __init__(self, builds: dict[str, str], directory: pathlib.Path, network: PrivateNetwork, logs: pathlib.Path | None) -> None:
        self.builds, self.directory, self.network, self.logs = builds, directory, network, logs
        self.base_ports = {name: free_base_port() for name in builds}
        self.folders = 0
        # Only for the first build, since others may not know the keys.
        self.settings: dict[str, object] = {}

    def native(self, name: str) -> pathlib.Path:
        """Builds a program of native/, or a library if the name ends with .so."""
        output = self.directory / name
        if not output.exists():
            compile_c(NATIVE / f"{output.stem}.c", output)
        return output

    def clients(self, replicas: int) -> Clients:
        return Clients(self.builds[STROM], "", replicas)

    @contextlib.contextmanager
    def folder(self, name: str) -> Iterator[pathlib.Path]:
        """A directory for a server, which is deleted afterwards."""
        self.folders += 1
        folder = self.directory / f"{self.folders}-{name}"
        folder.mkdir()
        try:
            yield folder
        finally:
            if self.logs:
                (self.logs / folder.name).mkdir(exist_ok=True)
                for log in [*folder.glob("*.log"), *folder.glob("logs/*.log")]:
                    shutil.copy(log, self.logs / folder.name)
            shutil.rmtree(folder)

    @contextlib.contextmanager
    def cluster(self, build: str, controllers: int, brokers: int, gateways: int) -> Iterator[StromCluster]:
        """Yields a cluster that is not started yet, and kills it afterwards."""
        with self.folder("strom") as folder:
            cluster = StromCluster(folder, pathlib.Path(self.builds[build]), self.base_ports[build], controllers, brokers, gateways)
            cluster.has_sessions = True
            key, value = SAME_PRIORITY.split("=")
            cluster.settings = {key: value, "min.insync.replicas": 2 if brokers > 1 else 1}
            cluster.own_settings.append(lambda _: self.settings if build == STROM else {})
            try:
                yield cluster
            finally:
                cluster.destroy()
            if panics := cluster.panics():
                raise RuntimeError(panics[0])


def touch(clients: Clients, target: Target, topic: str, partitions: int) -> None:
    """Writes to all partitions, so that their replicas exist and follow before a measurement."""
    amount = ["--topic", topic, "--records", str(2 * partitions), *ROUND_ROBIN, "--timeout", "5m"]
    clients.strom(target, "bench", "produce", *amount)


def produce(clients: Clients, target: Target, topic: str, seconds: int, options: Sequence[object]) -> Any:
    """Returns the report of `strom bench`. It uses the TLS listener if the target has one."""
    amount = ["--topic", topic, "--records", UNLIMITED_RECORDS, "--duration", f"{seconds}s", "--record-size", RECORD_BYTES]
    words = map(str, [*amount, *options, "--timeout", "3m"])
    return clients.strom(target, "bench", "produce", *words, secured=bool(target.secured))
