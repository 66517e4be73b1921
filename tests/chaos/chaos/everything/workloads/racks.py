"""Each broker has its own rack, and gateways read from the replica in theirs."""

from chaos.everything.nodes import BROKERS, GATEWAY
from chaos.everything.run import Workload
from harness.nodes import Node


class OwnRack(Workload):
    name, probability, server_key = "own-rack", 0.35, "strom.fetch.from.own.rack"

    def configure(self) -> None:
        self.racks = {node: node[1] for node in BROKERS} | {GATEWAY: self.rng.choice(BROKERS)[1]}
        self.run.log(f"the gateway is in the rack of broker-{self.racks[GATEWAY]}")
        self.run.nodes.own_settings.append(self.settings)

    def settings(self, node: Node) -> dict[str, object]:
        return {"broker.rack": f"rack-{self.racks[node]}", self.server_key: "true"} if node in self.racks else {}

    def check(self) -> None:
        received = self.run.nodes.metric(GATEWAY, "strom_gateway_cross_rack_received_bytes_total")
        self.run.figures["cross_rack_received_bytes"] = received
