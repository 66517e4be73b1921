"""Which processes of the live cluster have which roles, and their addresses."""

import functools
import pathlib

from chaos.everything.client import Client
from chaos.everything.nodes import BROKERS, Nodes
from harness.network import Link
from harness.nodes import Node

FIRST_HOST = {"broker": 10, "controller": 20, "gateway": 30}
# The scenario's own requests and commands use this listener.
PLAINTEXT = "PLAINTEXT"


class LiveNodes(Nodes):
    """Each process has its own loopback address, so all gateways open the same ports."""

    def __init__(self, directory: pathlib.Path, binary: pathlib.Path, base_port: int, features: set[str]) -> None:
        self.has_direct_addresses = not features.isdisjoint({"gateways-in-brokers", "three-machines"})
        controllers = 1 if features.isdisjoint({"quorum", "network"}) else 3
        super().__init__(directory, binary, base_port, controllers, gateways=0 if self.has_direct_addresses else 2)
        if "three-machines" in features:
            self.controllers, self.all = list(BROKERS), list(BROKERS)
        # `gateways` has only the free-standing ones.
        self.all_gateways = [*self.gateways, *(BROKERS if self.has_direct_addresses or "zero-copy" in features else [])]
        # The port of each listener. Client libraries use the last one.
        self.listeners = {PLAINTEXT: base_port}
        self.bootstrap = self.bootstrap_of(PLAINTEXT)
        self.has_separate_hosts = "network" in features
        self.own_settings.append(self._gateway_settings)

    def host(self, node: Node) -> str:
        return f"127.0.0.{FIRST_HOST[node[0]] + node[1]}"

    def roles(self, node: Node) -> list[str]:
        is_gateway = node[0] == "gateway" or node in self.all_gateways
        has_role = {"controller": node in self.controllers, "broker": node[0] == "broker", "gateway": is_gateway}
        return [role for role, has in has_role.items() if has]

    def names(self, node: Node) -> set[str]:
        """What a finding may call this process."""
        roles = [] if node in self.gateways else [*self.roles(node), "node"]
        admin_port = f"admin port {self.admin(node).rpartition(':')[2]}"
        return {self.host(node), admin_port, *(f"{role} {self.node_id(node)}" for role in roles)}

    def gateway_address(self, node: Node, listener: str = PLAINTEXT) -> str:
        return f"{self.host(node)}:{self.listeners[listener]}"

    def bootstrap_of(self, listener: str) -> str:
        return ",".join(self.gateway_address(node, listener) for node in self.gateways or self.all_gateways)

    def listeners_at(self, node: Node) -> str:
        return ",".join(f"{name}://{self.gateway_address(node, name)}" for name in self.listeners)

    def link(self, source: Node, target: Node) -> Link:
        return Link(self.host(source), self.host(target), self.grpc_port(target))

    @functools.cached_property
    def client(self) -> Client:
        return Client(*self.bootstrap.split(","))

    def broker_address(self, broker: int) -> str:
        return f"{self.client.address.partition(':')[0]}:{self.base_port + 1 + broker}"

    def active_controller(self) -> Node:
        (active,) = (node for node in self.controllers if self.metric(node, "kafka_controller_kafkacontroller_activecontrollercount"))
        return active

    def _gateway_settings(self, node: Node) -> dict[str, object]:
        if node not in self.all_gateways:
            return {}
        is_direct = self.has_direct_addresses and node in BROKERS
        return {
            "process.roles": ",".join(self.roles(node)), "listeners": self.listeners_at(node),
            "strom.kafka.broker.ports": ",".join(f"{name}:{port + 1}" for name, port in self.listeners.items()),
        } | ({"strom.kafka.direct.listeners": self.listeners_at(node)} if is_direct else {})
