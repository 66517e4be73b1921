"""Each broker has its own rack, and gateways read from the replica in theirs."""

from chaos.everything.nodes import BROKERS
from chaos.everything.run import Workload
from harness.nodes import Node


class OwnRack(Workload):
    name, probability, server_key = "own-rack", 0.35, "strom.fetch.from.own.rack"

    def configure(self) -> None:
        self.run.nodes.own_settings.append(self.settings)

    def settings(self, node: Node) -> dict[str, object]:
        has_rack = node in BROKERS or node in self.run.nodes.gateways
        return {"broker.rack": f"rack-{node[1]}", self.server_key: "true"} if has_rack else {}

    def check(self) -> None:
        nodes = self.run.nodes
        received = sum(nodes.metric(node, "strom_gateway_cross_rack_received_bytes_total") for node in nodes.all_gateways)
        self.run.figures["cross_rack_received_bytes"] = received
