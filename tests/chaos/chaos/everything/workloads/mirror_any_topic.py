"""Runs the ordinary workloads in the source of a mirror. They move with their topics, and their checks apply to the target."""

import contextlib
import time

from chaos.everything import schema_checker
from chaos.everything.backup import CommandFailed, wait_until_stable
from chaos.everything.client import FAILURES, TOPIC, Refused
from chaos.everything.features import knows_key
from chaos.everything.log_checker import Anomaly, PartitionLog, check_logs
from chaos.everything.mirror_checker import TARGET
from chaos.everything.registry_client import NOT_FOUND
from chaos.everything.run import Workload
from chaos.everything.schema_checker import Version
from chaos.everything.share_checker import without_redriven
from chaos.everything.source_run import SourceRun
from chaos.everything.workloads import share_group
from chaos.everything.workloads.mirror import PROMOTION_DEADLINE_S, SCHEMAS, Mirror
from chaos.everything.workloads.mirror_redrives import Redrives
from chaos.everything.workloads.producers import IdempotentProducer
from chaos.everything.workloads.schemas import VALIDATED, VALUE_SUBJECT, RegistryClients, Schemas, lasting
from chaos.everything.workloads.share_group import ShareGroup
from chaos.everything.workloads.topics import Compaction, PlainTopic, Retention
from chaos.everything.workloads.transactions import Transactions

NEEDS = ("mirror", "mirror-any-topic")
SOURCE_SETTINGS = {
    "default.replication.factor": 2, "strom.log.wal.bytes": 0, "log.retention.check.interval.ms": 400,
    "log.cleaner.backoff.ms": 400, "log.cleaner.min.cleanable.ratio": 0, "transaction.state.log.num.partitions": 2,
    "transaction.state.log.replication.factor": 2, "transaction.state.log.min.isr": 1,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 500,
}
REGISTRY_MARK = "strom.schema.registry"


class AnyTopic(Workload):
    """The feature `mirror-NAME` adds the workload NAME. The clients stop before each switch, and start in the other cluster."""

    name, needs, gives_way_to, probability = "mirror-any-topic", ("mirror",), ("kafka-source",), 0.7

    def configure(self) -> None:
        run, self.mirror = self.run, self.run.workload(Mirror)
        self.mirror.source.settings |= SOURCE_SETTINGS
        features = {name.removeprefix("mirror-") for name in run.features if name.startswith("mirror-")}
        self.view = SourceRun(run, self.mirror.source, features | run.features & {"clocks", "all-clocks", "late-compaction"})
        optional = [kind for kind in (Compaction, Retention, Transactions, ShareGroup) if kind.name in features]
        kinds = [PlainTopic, IdempotentProducer, *optional, *[Schemas] * ("registry" in features), *[Redrives] * ("dead-letters" in features)]
        self.guests = self.view.workloads = [kind(self.view) for kind in kinds]
        for nodes in (run.nodes, self.mirror.source):
            self.view.use(nodes)
            for guest in self.guests:
                guest.configure()

    def prepare(self) -> None:
        view = self.view
        for guest in self.guests:
            guest.prepare()
        if "registry" in view.features:
            topic = next(topic for topic in view.ledger.internal_topics if topic.name == SCHEMAS)
            topic.is_mirrored = True
            # No command copies the registry's topic again.
            topic.config.pop("delete.retention.ms", None)
            view.retry(f"reconfigure {SCHEMAS}", lambda: view.client.configure(TOPIC, SCHEMAS, {"delete.retention.ms": None}))
        if "share-group" in view.features:
            self.mirror.groups.append(share_group.NAME)
        if "mirror-promotion" in self.run.features:
            self.mirror.companions += [topic.name for topic in view.ledger.topics + view.ledger.internal_topics]

    def start(self) -> None:
        self.start_guests()
        self.run.spawn(self.name, self.watch, self.run.stopping)

    def start_guests(self) -> None:
        for guest in self.guests:
            guest.start()

    def watch(self) -> None:
        """The operator copies failed topics again. The guests stop with all other clients."""
        with self.run.reporting("progress.mirror"):
            while not self.run.stopping.wait(2):
                with contextlib.suppress(CommandFailed):
                    self.mirror.states()
        self.run.stopping.wait()
        self.view.end(self.view.stopping)

    def leave(self) -> None:
        view, mirror = self.view, self.mirror
        view.end(view.stopping)
        for guest in self.guests:
            if isinstance(guest, ShareGroup):
                view.end(guest.leaving)
        # A topic cannot be copied again once some of its partitions are promoted.
        if view.nodes is mirror.source and "compaction" in view.features:
            table = view.workload(Compaction).table
            mirror.wait(f"{table.name} is copied", lambda: mirror.states().get(table.name) == "MIRRORING" and mirror.has_same_ends(table))

    def arrive(self, side: str) -> None:
        if side == TARGET and "registry" in self.view.features:
            self.move_registry()
        self.view.use(self.mirror.cluster(side))
        self.start_guests()

    def move_registry(self) -> None:
        """Its clients have stopped. Without its mark, the old registry accepts no changes."""
        run, mirror = self.run, self.mirror
        has_command = knows_key(run.nodes.binary, "strom mirror move-registry")
        command = ["move-registry"] if has_command else ["promote", "--topics", SCHEMAS]
        run.retry("stop the old registry", lambda: mirror.source.client.configure(TOPIC, SCHEMAS, {REGISTRY_MARK: None}))
        command += ["--yes", "--wait", "5s", *mirror.force]
        mirror.wait("the registry moves", lambda: mirror.command(*command) is not None, PROMOTION_DEADLINE_S)
        if not has_command:
            run.retry("mark the topic", lambda: run.client.configure(TOPIC, SCHEMAS, {REGISTRY_MARK: "true"}))

    def recovered(self) -> None:
        for guest in self.guests:
            guest.recovered()

    def check(self) -> None:
        run, view = self.run, self.view
        with run.reporting("progress.open-transaction"):
            wait_until_stable(run.nodes, [(topic.name, n) for topic in view.ledger.topics for n in range(topic.partitions)])
        # Compaction can remove a tombstone after its key's old value was read.
        run.report("mirror", lasting(self.log_anomalies, 3))
        # A registry serves its copy before it has moved. A share group stays where it is.
        for guest in sorted(self.guests, key=lambda guest: isinstance(guest, Schemas)):
            if isinstance(guest, Schemas):
                view.use(run.nodes)
            guest.check()
        run.figures.update({f"mirrored_{name}": count for name, count in view.figures.items()})

    def log_anomalies(self) -> list[Anomaly]:
        """The target has all that either cluster has acknowledged."""
        run, ledger = self.run, self.view.ledger
        redriven = share_group.NAME if "dead-letters" in self.view.features else None
        logs = [
            PartitionLog(topic, partition, without_redriven(log) if topic.name == redriven else log) for topic in ledger.topics
            for partition, log in run.read(run.nodes, topic.name, topic.partitions).items()
        ]
        return list(check_logs(ledger, logs, time.time()))


class MirroredTransactions(Workload):
    name, needs, probability = "mirror-transactions", NEEDS, 0.7


class MirroredCompaction(Workload):
    """A throttled copy would never be complete before its tombstones expire."""

    name, needs, gives_way_to, probability = "mirror-compaction", NEEDS, ("mirror-backlog",), 0.8


class MirroredRetention(Workload):
    name, needs = "mirror-retention", NEEDS


class MirroredRegistry(Workload):
    """The mirror copies `_schemas`, and the registry moves with its clients."""

    name, needs, gives_way_to, probability = "mirror-registry", NEEDS, ("schemas", "mirror-reverts"), 0.6
    server_key = Schemas.server_key


class MirroredShareGroup(Workload):
    name, needs, gives_way_to = "mirror-share-group", NEEDS, ("share-group", "mirror-reverts")


class MirroredDeadLetters(Workload):
    name, needs = "mirror-dead-letters", (*NEEDS, "mirror-share-group")


class SeparateRegistries(Workload):
    """The mirror copies records with schema ids, but not `_schemas`. Both registries keep registering schemas."""

    name, needs, gives_way_to = "mirror-schemas", ("mirror",), ("schemas", "mirror-registry", "kafka-source")
    server_key = Schemas.server_key

    def configure(self) -> None:
        source = self.run.workload(Mirror).source
        source.settings["default.replication.factor"] = 2
        self.old, self.new = Schemas(SourceRun(self.run, source, set())), RegistryClients(self.run)
        self.old.run.stopping = self.run.stopping
        self.old.configure()
        self.old.listen(self.run.nodes)

    def prepare(self) -> None:
        self.old.prepare()
        self.old.run.ledger.internal_topics.clear()

    def start(self) -> None:
        self.run.spawn(self.name, self.old.produce_repeatedly, self.run.stopping)
        self.run.spawn(self.name, self.register_repeatedly, self.run.stopping)

    def register_repeatedly(self) -> None:
        while not self.run.stopping.wait(self.rng.uniform(0.2, 1.0)):
            with contextlib.suppress(*FAILURES):
                self.new.register(self.rng.choice(self.new.gateways), "refunds-value", self.new.new_schema())

    def check(self) -> None:
        """The id in each copied record means the schema of its producer, or none."""
        run, copied = self.run, self.run.read(self.run.nodes, VALIDATED, 1)[0]
        run.report("mirror", schema_checker.check_records(copied, self.old.valid, None))
        carried = list(dict.fromkeys(self.old.valid[entry.id] for entry in copied.entries if entry.id in self.old.valid))
        served = [found for version in carried for found in run.retry("read a schema", lambda: self.served(version.id))]
        run.report("mirror", schema_checker.check_ids(self.new.history, [*carried, *served]))
        run.figures["schemas"] = len(self.new.history.acknowledged())

    def served(self, schema_id: int) -> list[Version]:
        try:
            return [self.new.client(self.rng.choice(self.new.gateways)).by_id(Version(VALUE_SUBJECT, -1, schema_id))]
        except Refused as refusal:
            if refusal.code not in NOT_FOUND:
                raise
            return []
