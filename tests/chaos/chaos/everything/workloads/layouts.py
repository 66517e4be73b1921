"""Where the gateways run. Without these features, there are two free-standing ones. `LiveNodes` builds the layouts."""

from chaos.everything.nodes import BROKERS, GATEWAY
from chaos.everything.run import Workload
from harness.nodes import Node

DIRECT_LISTENERS = "strom.kafka.direct.listeners"


class ThreeMachines(Workload):
    """Three processes with all roles."""

    name, probability, server_key = "three-machines", 0.25, DIRECT_LISTENERS


class GatewaysInBrokers(Workload):
    """Each broker has a gateway with a direct address, and there are no others."""

    name, probability, server_key = "gateways-in-brokers", 0.35, DIRECT_LISTENERS
    gives_way_to = ("three-machines",)


class DirectAddresses(Workload):
    """The free-standing gateways send all clients to the gateways in the brokers' processes."""

    name, probability, server_key = "direct-addresses", 0.6, DIRECT_LISTENERS
    needs, gives_way_to = ("zero-copy",), ("gateways-in-brokers", "three-machines")

    def configure(self) -> None:
        self.run.nodes.has_direct_addresses = True
        # The first gateway stands in for a load balancer, but a real one would avoid a gateway that is cut off.
        if "network" not in self.run.features:
            self.run.nodes.own_settings.append(self.settings)

    def settings(self, node: Node) -> dict[str, object]:
        return {"advertised.listeners": self.run.nodes.listeners_at(GATEWAY)} if node in BROKERS else {}
