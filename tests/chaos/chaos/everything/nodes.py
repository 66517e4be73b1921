"""The processes of a cluster, with a client."""

import functools

from chaos.cluster import ScenarioFailed
from chaos.everything.client import LEADER_NOT_AVAILABLE, Client, Refused
from harness.nodes import Node, NodeProcesses

BROKERS = [("broker", n) for n in range(3)]
GATEWAY = ("gateway", 0)
# All deadlines are long, because a slow machine must not fail the test.
DEADLINE_S = 90


class Nodes(NodeProcesses):
    failure = ScenarioFailed
    all_gateways = [GATEWAY]

    def gateway_address(self, node: Node) -> str:
        return self.bootstrap

    @functools.cached_property
    def client(self) -> Client:
        return Client(self.bootstrap)

    def leader(self, topic: str, partition: int) -> Client:
        """A client of the partition's leader. Unlike a gateway, a broker of Kafka serves no other partitions."""
        placement = self.client.placements().get((topic, partition))
        if not placement or placement.leader < 0:
            raise Refused(LEADER_NOT_AVAILABLE)
        return Client(self.broker_address(placement.leader))
