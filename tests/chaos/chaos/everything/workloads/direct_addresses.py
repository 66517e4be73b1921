"""All clients are sent to the gateways in the brokers' processes."""

from chaos.everything.nodes import BROKERS
from chaos.everything.run import Workload
from chaos.everything.workloads.zero_copy import gateway_in
from harness.nodes import Node


class DirectAddresses(Workload):
    name, probability, server_key = "direct-addresses", 0.6, "strom.kafka.direct.listeners"
    needs = ("zero-copy",)

    def configure(self) -> None:
        self.run.nodes.own_settings.append(self.settings)

    def settings(self, node: Node) -> dict[str, object]:
        nodes = self.run.nodes
        if node not in BROKERS:
            return {}
        return {
            "advertised.listeners": f"PLAINTEXT://{nodes.bootstrap}", "strom.kafka.broker.ports": nodes.base_port + 1,
            self.server_key: f"PLAINTEXT://{gateway_in(node, nodes.base_port)}",
        }
