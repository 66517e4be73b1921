"""Features that add a kind of topic or of cluster. The producers and groups of other features use these topics."""

from chaos.everything.ledger import Topic
from chaos.everything.run import Workload


class PlainTopic(Workload):
    name, probability = "plain-topic", 0.9

    def prepare(self) -> None:
        self.run.create(Topic("events", 2))


class Quorum(Workload):
    """Three controllers instead of one."""

    name, probability = "quorum", 0.3


class FewReplicas(Workload):
    """Partitions that have no leader, or accept no writes, while one broker is down."""

    name, probability = "few-replicas", 0.5

    def prepare(self) -> None:
        self.run.create(Topic("single", 3, replicas=1))
        self.run.create(Topic("double", 1, replicas=2))


class Retention(Workload):
    name = "retention"

    def prepare(self) -> None:
        limits = [{"retention.ms": "2000"}, {"retention.bytes": "4000"}]
        self.run.create(Topic("short", 1, self.rng.choice(limits)))
        self.run.create(Topic("lasting", 3, {"retention.ms": "3600000"}))


class Compaction(Workload):
    """Most keys of a table never change. The producers add keys that change and are deleted."""

    name = "compaction"

    def prepare(self) -> None:
        table = self.run.create(Topic("table", 2, {"cleanup.policy": "compact"}, may_be_compacted=True))
        for number in range(12):
            record = self.run.ledger.add(table, number % 2, b"constant-%d" % number, 40_000)
            request = (table.name, record.partition, record.id, record.key, record.value)
            record.acknowledge(self.run.retry("fill the table", lambda: self.run.client.produce(*request)))


TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1000"}


class Tiering(Workload):
    name = "tiering"

    def configure(self) -> None:
        self.run.nodes.settings |= {"remote.log.storage.system.enable": "true", "strom.remote.cache.bytes": 16 << 20}

    def prepare(self) -> None:
        retention = self.rng.choice([{}, {}, {"retention.ms": "8000"}])
        self.run.create(Topic("tiered", 2, TIERED | retention))
