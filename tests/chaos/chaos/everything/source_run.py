"""A view of a run for ordinary workloads that begin in the source of a mirror, and may move between the clusters."""

import random
import threading
from collections import Counter

from chaos.everything.client import Client
from chaos.everything.ledger import Ledger, Topic
from chaos.everything.nodes import Nodes
from chaos.everything.run import Run


class SourceRun(Run):
    """It has its own ledger, because backups of the target need not have what the source has acknowledged."""

    def __init__(self, host: Run, source: Nodes, features: set[str]) -> None:
        vars(self).update(vars(host))
        self.host, self.features, self.name_prefix = host, features, "mirrored-"
        self.ledger, self.figures = Ledger(), Counter()
        host.ledgers.append(self.ledger)
        self.use(source)

    def use(self, nodes: Nodes) -> None:
        """Clients that start from now on use this cluster. They end with `stopping`, which is new."""
        self.nodes, self.client = nodes, nodes.client
        self.librdkafka_access = self.host.librdkafka_access if nodes is self.host.nodes else {"bootstrap.servers": nodes.bootstrap}
        self.calm = self.stopping = threading.Event()

    def random(self, purpose: str) -> random.Random:
        return self.host.random(self.name_prefix + purpose)

    def violation(self, kind: str, text: str) -> None:
        self.host.violation(kind, f"through the mirror: {text}")

    def create(self, topic: Topic, source: Client | None = None, replaces: bool = False) -> Topic:
        topic.name = self.name_prefix + topic.name if topic.is_shared else topic.name
        topic.replicas, topic.is_mirrored = len(self.nodes.brokers), True
        # The clients continue while one of the source's two brokers is down.
        topic.config = {"min.insync.replicas": "1"} | topic.config
        if topic.may_be_compacted:
            topic.config["delete.retention.ms"] = str(self.random(topic.name).choice([2000, 3000]))
        return super().create(topic, self.client)
