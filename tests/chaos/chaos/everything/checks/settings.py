"""All nodes report the intended settings, and enforce them. The checks of logs and restore points cover retention."""

import contextlib

from chaos.everything.client import BROKER, FAILURES, TOPIC, Client
from chaos.everything.nodes import BROKERS
from chaos.everything.run import INHERITED, Check
from chaos.everything.settings_checker import CLUSTER_SETTINGS, check_min_in_sync, check_reported
from harness.nodes import Node

# The type and name of a resource, and its intended configs.
Resource = tuple[int, str, dict[str, object]]


class Settings(Check):
    name = "settings"

    def start(self) -> None:
        self.run.spawn(self.name, self.compare_repeatedly, self.run.calm)

    def compare_repeatedly(self) -> None:
        while not self.run.calm.wait(0.3):
            with contextlib.suppress(*FAILURES):
                self.compare(self.rng.choice(self.run.nodes.all_gateways), self.rng.choice(self.resources()))

    def recovered(self) -> None:
        for gateway in self.run.nodes.all_gateways:
            for resource in self.resources():
                self.run.retry("describe configs", lambda: self.compare(gateway, resource))

    def clients_stopped(self) -> None:
        self.run.report("safety", check_min_in_sync(self.run.ledger))

    def resources(self) -> list[Resource]:
        run = self.run
        settings = {key: run.nodes.settings[key] for key in CLUSTER_SETTINGS if key in run.nodes.settings}
        topics = [(TOPIC, topic.name, {key: topic.config[key] for key in INHERITED}) for topic in run.ledger.shared_topics()]
        return [*topics, *((BROKER, str(n), settings) for _, n in BROKERS)]

    def compare(self, gateway: Node, resource: Resource) -> None:
        kind, name, intended = resource
        reported = Client(self.run.nodes.gateway_address(gateway)).describe(kind, name, list(intended))
        where = f"{'topic' if kind == TOPIC else 'broker'} {name} through {gateway[0]}-{gateway[1]}: "
        self.run.report("safety", check_reported(intended, reported), where)
