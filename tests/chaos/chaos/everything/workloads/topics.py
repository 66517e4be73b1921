"""Features that add a kind of topic or of cluster. The producers and groups of other features use these topics."""

from chaos.everything.ledger import Topic
from chaos.everything.nodes import BROKERS
from chaos.everything.run import TYPO, Workload
from chaos.everything.settings_checker import CLUSTER_SETTINGS
from harness.nodes import Node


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
    """Most keys of a table never change, and a few of its oldest ones are deleted later. The producers add keys that change
    and are deleted."""

    name = "compaction"

    def prepare(self) -> None:
        self.table = self.run.create(Topic("table", 3, {"cleanup.policy": "compact"}, may_be_compacted=True))
        for number in range(12):
            self.run.write(self.table, number % 3, b"constant-%d" % number, 40_000)

    def start(self) -> None:
        self.run.spawn(self.name, self.delete_oldest_keys, self.run.calm)

    def delete_oldest_keys(self) -> None:
        # By then, the tombstones go to another segment.
        self.run.calm.wait(2)
        for number in range(3):
            self.run.write(self.table, number, b"constant-%d" % number, None)


class LateCompaction(Workload):
    """One broker hardly ever compacts, so the replicas of a partition differ."""

    name, needs, probability = "late-compaction", ("compaction",), 0.4

    def configure(self) -> None:
        late = self.rng.choice(BROKERS)
        self.run.nodes.own_settings.append(lambda node: {"log.cleaner.backoff.ms": 600_000} if node == late else {})


class RoleSettings(Workload):
    """Only the brokers' files have the settings for retention, and only those of some roles have the minimum ISR."""

    name, probability = "role-settings", 0.4

    def configure(self) -> None:
        roles = self.rng.choice([{"broker"}, {"broker", "gateway"}, {"controller"}, {"controller", "broker"}])
        self.run.log(f"these roles have min.insync.replicas: {', '.join(sorted(roles))}")
        self.holders = {key: {"broker"} for key in CLUSTER_SETTINGS} | {"min.insync.replicas": roles}
        self.run.nodes.own_settings.append(self.missing_keys)

    def missing_keys(self, node: Node) -> dict[str, object]:
        return {key: None for key, roles in self.holders.items() if roles.isdisjoint(self.run.nodes.roles(node))}


TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1000"}


class Tiering(Workload):
    name = "tiering"

    def configure(self) -> None:
        self.run.nodes.settings |= {"remote.log.storage.system.enable": "true", "strom.remote.cache.bytes": 16 << 20}

    def prepare(self) -> None:
        retention = self.rng.choice([{}, {}, {"retention.ms": "8000"}])
        self.run.create(Topic("tiered", 3, TIERED | retention))


class SharedFolder(Workload):
    """The object store is a folder. The checks of backups need copies of one moment, which only the S3 server can make."""

    name, needs, gives_way_to, probability = "shared-folder", ("tiering",), ("backups",), 0.8

    def configure(self) -> None:
        (folder := self.run.nodes.dir / "store").mkdir()
        # It is empty, like a mount point without its volume.
        folder.with_name(f"store{TYPO}").mkdir()
        self.run.nodes.settings |= {"strom.object.store.url": f"file://{folder}", "strom.object.store.options": None}
