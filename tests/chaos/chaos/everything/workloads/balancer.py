"""The cluster has a fourth broker, and the balancer moves replicas within seconds."""

import re

from chaos.cluster import wait_for
from chaos.everything.client import BROKER, TOPIC
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import Workload

SPARE = ("broker", 3)
MOVE_LOG_LINE = "the balancer reassigns a partition"


class Balancer(Workload):
    name, probability, server_key = "balancer", 0.35, "strom.balancer.mode"

    def configure(self) -> None:
        self.run.nodes.settings |= {
            "strom.internal.balancer.interval.ms": 200,
            "strom.balancer.broker.timeout.ms": self.rng.choice([500, 2500]),
            # The brokers share one disk.
            "strom.balancer.disk.percent": 100,
        }

    def start(self) -> None:
        """The fourth broker joins after the topics were created."""
        run = self.run
        # The only replica of a partition must not move to a broker that is about to lose its disk.
        for topic in [topic for topic in run.ledger.topics if topic.replicas == 1]:
            run.retry("pin a topic", lambda: run.client.configure(TOPIC, topic.name, {"strom.balancer.pinned": "true"}))
        run.retry("start the balancer", lambda: run.client.configure(BROKER, "", {self.server_key: "full"}))
        run.nodes.all.append(SPARE)
        run.nodes.start(SPARE)

    def is_at_rest(self) -> bool:
        pages = "".join(self.run.nodes.get(node, "/metrics") for node in self.run.nodes.controllers)
        is_idle = all(f'strom_balancer_moves{{state="{state}"}} 0' in pages for state in ("running", "waiting"))
        # A broker that was lost twice is avoided for longer than a run lasts.
        return is_idle and set(re.findall(r'strom_balancer_obstacle\{reason="(\w+)"', pages)) <= {"unstable_broker"}

    def moves(self) -> int:
        nodes = self.run.nodes
        return sum(nodes.log_file(node).read_text(errors="replace").count(MOVE_LOG_LINE) for node in nodes.controllers)

    def recovered(self) -> None:
        with self.run.reporting("progress.balancer"):
            wait_for("the balancer is at rest", self.is_at_rest, DEADLINE_S, every=0.5)

    def finish(self) -> None:
        """The checks make each broker the leader in turn, and the balancer would undo that."""
        self.run.retry("stop the balancer", lambda: self.run.client.configure(BROKER, "", {self.server_key: "off"}))

    def check(self) -> None:
        self.run.figures["balancer_moves"] = self.moves()
