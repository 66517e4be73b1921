"""An operator deletes records by mistake, restores them from the trash, and finally purges them."""

import concurrent.futures
import functools
import signal
import time

from chaos.cluster import ScenarioFailed, wait_for
from chaos.everything.backup import DAY_MS, delete_topic
from chaos.everything.client import TOPIC
from chaos.everything.ledger import Period
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import TRASH_RETENTION, Run, Workload
from chaos.everything.trash import EVICTED_BYTES, NO_BACKUP, MarkedTopic, TrashRestore, delete_and_purge, persist, purge
from chaos.everything.workloads.topics import TIERED

MISTAKES_PER_RUN = 3
# How long the operator waits after the last fault for a deletion that need not happen.
UNCERTAIN_S = 4


def backup_config(run: Run, is_left_out: bool) -> dict[str, str]:
    return NO_BACKUP if is_left_out and "backups" in run.features else {}


class Mistake:
    """Each mistake has its own topic."""

    name = ""
    # As `strom trash list` shows it.
    reason = "expired"
    tiered_share = 0.5
    is_certain = True

    def __init__(self, run: Run) -> None:
        self.run, self.rng = run, run.random(f"careless {self.name}")

    def is_possible(self) -> bool:
        return True

    def prepare(self) -> None:
        is_tiered = self.rng.random() < self.tiered_share and "tiering" in self.run.features
        config = backup_config(self.run, self.rng.random() < 0.5) | (TIERED if is_tiered else {})
        self.marked = MarkedTopic(self.run, f"careless-{self.name}", config)
        self.marked.fill(leaves_transaction_open=self.reason == "deleted")

    def has_deleted(self) -> bool:
        """Makes the mistake, or repeats it."""
        raise NotImplementedError

    def configure(self, config: dict[str, str | None]) -> None:
        self.run.client.configure(TOPIC, self.marked.name, config)

    def make(self) -> TrashRestore | None:
        run = self.run
        run.calm.wait(self.rng.uniform(0, run.options.seconds / 2))
        for _ in range(2):
            time.sleep(0.5)
            self.marked.write(2)
        restore = TrashRestore(self.marked, self.reason)
        run.log(f"the operator makes the mistake {self.name}")
        try:
            persist(run, f"{self.name} deletes records", self.has_deleted, DEADLINE_S if self.is_certain else UNCERTAIN_S)
        except ScenarioFailed:
            if self.is_certain:
                raise
            run.figures["mistakes_without_effect"] += 1
            return None
        return restore

    def make_and_undo(self) -> None:
        run = self.run
        if restore := self.make():
            # Some entries must survive all faults, and some restores must meet one.
            if self.rng.random() < 0.4:
                self.wait_for_last_fault()
            restore.check()
        # A purge would destroy the evidence.
        if has_failed(run):
            return
        # That fault would bring purged objects back.
        if "old-bucket" in run.features:
            self.wait_for_last_fault()
        for name in sorted({self.marked.name, restore.name if restore else self.marked.name}):
            delete_and_purge(run, name)

    def wait_for_last_fault(self) -> None:
        persist(self.run, "the faults end", lambda: not self.run.has_faults())


class DeleteTopic(Mistake):
    name, reason = "delete-topic", "deleted"

    def has_deleted(self) -> bool:
        delete_topic(self.run, self.run.nodes, self.marked.name)
        return (self.marked.name, 0) not in self.run.client.placements()


class DeleteTooManyRecords(Mistake):
    name = "delete-records"

    def has_deleted(self) -> bool:
        for partition, records in self.marked.topic.records.items():
            self.run.client.delete_records(self.marked.name, partition, self.rng.choice(records).offset + 1)
        return True


class ShortenRetention(Mistake):
    name = "shorten-retention"

    def has_deleted(self) -> bool:
        self.configure({"retention.ms": "1000"})
        return all(self.marked.starts())


class EnableCompaction(Mistake):
    """Compaction skips what the write-ahead log covers, and the leader may be the broker of `late-compaction`."""

    name, reason, tiered_share, is_certain = "enable-compaction", "compacted", 0, False

    def is_possible(self) -> bool:
        return self.run.nodes.settings["strom.log.wal.bytes"] == 0

    def has_deleted(self) -> bool:
        self.configure({"cleanup.policy": "compact"})
        return all(log.entries[0].offset > 0 for log in self.marked.read(self.marked.name).values())


class DisableTiering(Mistake):
    """It deletes nothing if a replica with the whole log has just become the leader."""

    name, tiered_share, is_certain = "disable-tiering", 1, False

    def is_possible(self) -> bool:
        return "tiering" in self.run.features

    def has_deleted(self) -> bool:
        if all(self.run.client.local_start(self.marked.name, partition) for partition in self.marked.partitions):
            self.configure({"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
        return all(self.marked.starts())


class ElectUncleanly(Mistake):
    """It stops brokers, so it happens before the faults begin. The truncated records then have a single copy."""

    name, reason = "elect-uncleanly", "truncated"

    def is_possible(self) -> bool:
        """The balancer would replace the stopped replica."""
        return "balancer" not in self.run.features

    def prepare(self) -> None:
        config = {"min.insync.replicas": "1"} | backup_config(self.run, is_left_out=True)
        self.marked = MarkedTopic(self.run, f"careless-{self.name}", config, partitions=1, replicas=2)

    def elect(self) -> None:
        run, nodes, key = self.run, self.run.nodes, (self.marked.name, 0)
        placement = wait_for(f"metadata of {key}", lambda: run.client.placements()[key], DEADLINE_S)
        complete, outdated = (("broker", n) for n in placement.replicas)

        def is_elected() -> bool:
            run.client.elect_unclean_leader(*key)
            return run.client.placements()[key].leader == outdated[1]

        run.log(f"the operator elects broker-{outdated[1]}, which lacks the records of broker-{complete[1]}")
        run.fault_periods.append(period := Period())
        nodes.stop(outdated, sign=signal.SIGTERM)
        self.marked.write()
        self.marked.fill()
        self.marked.write()
        self.restore = TrashRestore(self.marked, self.reason)
        nodes.stop(complete, sign=signal.SIGTERM)
        # Until the stop, the records may have been in the write-ahead log only.
        self.restore.holders = self.marked.holders(is_trash=False)
        nodes.launch(outdated)
        wait_for("an unclean election", is_elected, DEADLINE_S, 0.25)
        run.retry("use an offset again", lambda: run.client.produce(*key, -1, b"key", b"after the election"))
        nodes.launch(complete)
        nodes.wait_until_ready(*nodes.all)
        wait_for("the former leader has truncated its log", lambda: len(run.client.placements()[key].in_sync) == 2, DEADLINE_S)
        run.wait_in_sync()
        # Without room, the truncated records never enter the trash. Only this metric shows that.
        if complete[1] in run.tight_disks and nodes.metric(complete, EVICTED_BYTES):
            self.restore.without_room.add(complete[1])
        period.end = time.time()

    def make(self) -> TrashRestore:
        self.run.calm.wait(self.rng.uniform(0, self.run.options.seconds))
        return self.restore


class LivePurge:
    """Erases the first records of a topic that still exists. They share their segment with one that must stay."""

    def __init__(self, run: Run) -> None:
        config = backup_config(run, is_left_out=True) | {"segment.ms": str(DAY_MS)}
        self.run, self.marked = run, MarkedTopic(run, "careless-purged", config, partitions=1)
        self.marked.write(3)
        self.kept = kept = run.ledger.add(self.marked.topic, 0, b"kept", 100)
        request = (self.marked.name, 0, kept.id, kept.key, kept.value)
        kept.acknowledge(persist(run, f"write to {self.marked.name}", lambda: [run.client.produce(*request)])[0])

    def check(self) -> None:
        run, name, kept = self.run, self.marked.name, self.kept
        self.marked.topic.exists.end = time.time()
        with run.reporting("trash.purged-bytes"):
            run.retry(f"delete records of {name}", lambda: run.client.delete_records(name, 0, kept.offset))
            persist(run, f"{name} is purged", lambda: purge(run, name))
            self.marked.expect_no_bytes()
            log = persist(run, f"read {name}", lambda: self.marked.read(name))[0]
            if (kept.offset, kept.id) not in [(entry.offset, entry.id) for entry in log.entries]:
                run.violation("trash.lost", f"the purge of {name} has removed the live record at offset {kept.offset}")
        delete_topic(run, run.nodes, name)


def has_failed(run: Run) -> bool:
    return any(kind.startswith(("trash.", "progress.careless")) for kind in list(run.violations))


class Careless(Workload):
    name, probability, server_key = "careless", 0.5, TRASH_RETENTION

    @functools.cached_property
    def mistakes(self) -> list[Mistake]:
        possible = [mistake for kind in Mistake.__subclasses__() if (mistake := kind(self.run)).is_possible()]
        return self.rng.sample(possible, MISTAKES_PER_RUN)

    def prepare(self) -> None:
        run = self.run
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda mistake: mistake.prepare(), self.mistakes))
        # After a jump of the cluster time, the bucket keeps its trash for a day.
        config = TIERED if "tiering" in run.features and "all-clocks" not in run.features else {}
        config = config | backup_config(run, is_left_out=True) | {TRASH_RETENTION: "1500"}
        self.expiring = MarkedTopic(run, "careless-expiring", config, partitions=1)
        self.expiring.write(3)
        self.live_purge = LivePurge(run)
        for mistake in self.mistakes:
            if isinstance(mistake, ElectUncleanly):
                mistake.elect()

    def start(self) -> None:
        self.expiring.write()
        for mistake in self.mistakes:
            self.run.spawn(self.name, mistake.make_and_undo, self.run.calm)

    def recovered(self) -> None:
        self.expiring.topic.exists.end = time.time()
        delete_topic(self.run, self.run.nodes, self.expiring.name)
        self.live_purge.check()

    def check(self) -> None:
        with self.run.reporting("trash.purged-bytes"):
            for mistake in [] if has_failed(self.run) else self.mistakes:
                mistake.marked.expect_no_bytes()
        with self.run.reporting("trash.expired-bytes"):
            self.expiring.expect_no_bytes(is_purged=False)
