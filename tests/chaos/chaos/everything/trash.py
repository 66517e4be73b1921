"""Topics whose values can be found in files and objects, and their way back from the trash."""

import contextlib
import os
import pathlib
import time
from collections.abc import Callable, Iterable
from typing import Any

from chaos import txn_wire
from chaos.cluster import ScenarioFailed, wait_for
from chaos.everything import segment_files
from chaos.everything.backup import DAY_MS, CommandFailed, delete_topic, strom
from chaos.everything.client import Log, expect_success
from chaos.everything.commands import execute
from chaos.everything.ledger import NEVER, Period, Record, Topic, Transaction
from chaos.everything.log_checker import PartitionLog
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import BUCKET, TRASH_RETENTION, Run
from chaos.everything.trash_checker import Holders, check_restored, destroyed
from chaos.everything.workloads.reconfiguration import is_tiered
from harness import wire

NO_BACKUP = {"strom.backup.disable": "true"}
# After this time, the operator stops waiting for a restore whose source may have lost its trash.
STALLED_S = 10
EVICTED_BYTES = "strom_trash_evicted_bytes_total"
EVICTION_LOG_LINE = b"removed records from the trash early"


def persist[T](run: Run, what: str, condition: Callable[[], T], seconds: float = DEADLINE_S) -> T:
    """Faults may delay the condition, so its deadline begins after the last one."""
    while run.has_faults():
        with contextlib.suppress(ScenarioFailed):
            return wait_for(what, condition, 0)
        time.sleep(1)
    return wait_for(what, condition, seconds, 0.4)


def encoded(record: Record) -> bytes:
    return wire.record(0, record.key, record.value, [(b"id", b"%d" % record.id)])


class LedgerProducer(txn_wire.Producer):
    """Its values are the ids of the ledger's records."""

    def __init__(self, run: Run, name: str) -> None:
        super().__init__(run.client.address, name)
        self.run = run
        run.retry(f"start {name}", lambda: expect_success(self.init()))

    def batch(self, partition: int, value: str) -> bytes:
        return wire.batch(
            payload=encoded(self.run.ledger.records[int(value)]), attributes=txn_wire.TRANSACTIONAL, producer_id=self.id,
            producer_epoch=self.epoch, sequence=self.sequences[partition],
        )

    def write(self, record: Record) -> None:
        code, offset = self.produce(record.topic.name, record.partition, str(record.id))
        expect_success(code)
        record.acknowledge(offset)

    def end(self, transaction: Transaction, commits: bool) -> None:
        transaction.commit_sent_at = time.time() if commits else NEVER
        self.run.retry("end a transaction", lambda: expect_success(self.send_end(self.end_request(commits))))
        transaction.committed_at = time.time() if commits else NEVER


class MarkedTopic:
    """Each value begins with a marker that nothing else contains. The group and the transactional id have the topic's name."""

    def __init__(self, run: Run, name: str, config: dict[str, str], partitions: int = 2, replicas: int = 3) -> None:
        self.run, self.name, self.marker = run, name, f"<value of {name}>".encode()
        self.is_left_out = NO_BACKUP.items() <= config.items()
        config = {TRASH_RETENTION: str(DAY_MS), "segment.ms": "400"} | config
        self.topic = run.create(Topic(name, partitions, config, replicas, is_shared=False, left_out=[Period()] * self.is_left_out))
        self.partitions = range(partitions)
        self.offsets: dict[int, int] = {}
        # The topic's id and a partition, as in the names of folders.
        self.log_names: set[str] = set()

    def add(self, partition: int, transaction: Transaction | None = None) -> Record:
        key = b"key-%d" % (len(self.topic.records[partition]) % 2)
        record = self.run.ledger.add(self.topic, partition, key, 100, transaction=transaction)
        record.prefix = self.marker
        return record

    def write(self, count: int = 1) -> None:
        for partition in [*self.partitions] * count:
            record = self.add(partition)
            request = (self.name, partition, record.id, record.key, record.value)
            record.acknowledge(persist(self.run, f"write to {self.name}", lambda: [self.run.client.produce(*request)])[0])

    def fill(self, leaves_transaction_open: bool = False) -> None:
        """Writes plain, committed and aborted records, and commits offsets. Call it before the faults."""
        # These requests create the coordinators' topics.
        for body in (wire.string(self.name) + wire.i8(kind) for kind in range(2)):
            self.run.retry("find a coordinator", lambda: self.run.client.request(wire.FIND_COORDINATOR, 1, body))
        run, producer = self.run, LedgerProducer(self.run, self.name)
        with producer.connection:
            for commits in [True, False, True, *[None] * leaves_transaction_open]:
                self.write()
                transaction = Transaction()
                for record in [self.add(partition, transaction) for partition in self.partitions]:
                    run.retry(f"write to {self.name}", lambda: producer.write(record))
                if commits is not None:
                    producer.end(transaction, commits)
        for node in (node for node in run.nodes.all if node[0] == "broker"):
            folders = segment_files.log_folders(run.nodes.data_dir(node))
            self.log_names |= {folder.name for key, folder in folders.items() if key[0] == self.name}
        self.offsets = {partition: partition + 2 for partition in self.partitions}
        for partition, offset in self.offsets.items():
            run.retry("commit an offset", lambda: run.client.commit(self.name, self.name, partition, offset))

    def starts(self) -> list[int]:
        return [self.run.client.offset(self.name, partition, -2) for partition in self.partitions]

    def read(self, name: str) -> dict[int, Log]:
        return {partition: self.run.client.read(name, partition) for partition in self.partitions}

    def marked_files(self, folder: pathlib.Path) -> dict[pathlib.Path, bytes]:
        files = (pathlib.Path(parent, name) for parent, _, names in os.walk(folder) for name in names)
        return {file: data for file in files if file.is_file() and self.marker in (data := segment_files.read(file))}

    def records_in(self, contents: Iterable[bytes]) -> set[int]:
        data = b"".join(contents)
        return {record.id for records in self.topic.records.values() for record in records if encoded(record) in data}

    def holders(self, is_trash: bool) -> Holders:
        """Searches either the trash or the logs. A copy in the write-ahead log cannot be restored."""

        def counts(file: pathlib.Path) -> bool:
            if segment_files.TRASH in file.parts:
                # The entries of a deleted copy have the same values.
                return is_trash and any(log in file.parent.name for log in self.log_names)
            return not is_trash and file.with_name("partition.metadata").exists()

        nodes, found = self.run.nodes, {}
        for node in (node for node in nodes.all if node[0] == "broker"):
            for record in self.records_in(data for file, data in self.marked_files(nodes.data_dir(node)).items() if counts(file)):
                found.setdefault(record, set()).add(node[1])
        return found

    def tiered_records(self) -> set[int]:
        if not is_tiered(self.topic):
            return set()
        objects = [stored.read() for name, stored in self.run.store.objects(BUCKET).items() if "/segments/" in name]
        return self.records_in([*objects, *self.marked_files(self.run.nodes.dir / "store").values()])

    def expect_no_bytes(self, is_purged: bool = True) -> None:
        """Restore points, and the logs that are kept after a recovery, are not part of the trash."""
        run, nodes = self.run, self.run.nodes
        # Without a purge, only later writes replace the contents of the write-ahead log.
        skipped = {"kept-logs"} if is_purged else {"kept-logs", "wal"}

        def is_erased() -> bool:
            folders = [nodes.dir / "store", *map(nodes.data_dir, nodes.all)]
            left = [str(file) for folder in folders for file in self.marked_files(folder) if skipped.isdisjoint(file.parts)]
            # After lost metadata, the cluster cannot know that a tiered topic was always left out.
            may_be_backed_up = not self.is_left_out or (is_tiered(self.topic) and run.figures.get("safe_modes"))
            if not may_be_backed_up or "backups" not in run.features:
                left += [name for name, stored in run.store.objects(BUCKET).items() if self.marker in stored.read()]
            if left:
                raise RuntimeError(f"{len(left)} are left, such as {left[:3]}")
            return True

        wait_for(f"no file and no object has values of {self.name}", is_erased, DEADLINE_S, 1)


def list_trash(run: Run, name: str) -> dict[str, Any]:
    return strom(run, "trash", "list", name, "-b", run.nodes.bootstrap)


def purge(run: Run, name: str) -> dict[str, Any]:
    return strom(run, "trash", "purge", name, "--yes", "--wait-timeout", "30s", "-b", run.nodes.bootstrap)


def delete_and_purge(run: Run, name: str) -> None:
    def is_purged() -> bool:
        delete_topic(run, run.nodes, name)
        try:
            purge(run, name)
        except CommandFailed as failure:
            run.log(f"the operator's purge of {name} has failed: {failure}")
            # An earlier attempt may have left nothing to purge.
            if (listing := list_trash(run, name))["entries"] or listing["problems"] or listing["purging_brokers"]:
                raise
        return not list_trash(run, name)["entries"]

    persist(run, f"{name} is purged", is_purged)


class TrashRestore:
    """Create it just before the records are deleted. From then on, the other checks ignore the topic."""

    def __init__(self, marked: MarkedTopic, reason: str) -> None:
        self.run, self.marked, self.reason = marked.run, marked, reason
        self.name = marked.name if reason == "deleted" else f"{marked.name}-restored"
        self.before = persist(self.run, f"read {marked.name}", lambda: marked.read(marked.name))
        self.deleted_at = self.began = marked.topic.exists.end = time.time()
        self.holders = marked.holders(is_trash=False)
        self.earlier_evictions = self.evictions()
        self.without_room: set[int] = set()
        self.topic_id: str | None = None
        self.options: list[str] = []
        # Whether the operator has been informed that records are missing.
        self.is_incomplete = False
        # The metadata has lost the topic, with its committed offsets.
        self.is_forgotten = False

    def evictions(self) -> dict[int, int]:
        """Only a broker with a tight disk has a reason to evict. Unlike its metrics, its log survives a restart."""
        files = {n: self.run.nodes.log_file(("broker", n)) for n in self.run.tight_disks}
        return {n: file.read_bytes().count(EVICTION_LOG_LINE) if file.exists() else 0 for n, file in files.items()}

    def emptied_brokers(self, since: float) -> set[int]:
        run = self.run
        # Truncated records are copied without a sync.
        if self.reason == "truncated" and run.figures["power_failures"]:
            return {n for role, n in run.nodes.all if role == "broker"}
        evicted = {n for n, count in self.evictions().items() if count > self.earlier_evictions[n]}
        return evicted | self.without_room | {broker for broker, period in list(run.trash_losses) if period.end >= since}

    def destroyed_partitions(self) -> set[int]:
        marked = self.marked
        records = destroyed(self.holders, marked.holders(is_trash=True), self.emptied_brokers(self.deleted_at)) - marked.tiered_records()
        if records and self.name != marked.name:
            live = self.run.read(self.run.nodes, marked.name, marked.topic.partitions)
            records -= {entry.id for log in live.values() for entry in log.entries}
        return {self.run.ledger.records[record].partition for record in records}

    def check(self) -> None:
        run, marked = self.run, self.marked
        with run.reporting("trash.not-restored"):
            logs = persist(run, f"{marked.name} is restored from the trash", self.advance)
            excused = self.destroyed_partitions() if self.is_incomplete else set()
            for n, log in logs.items():
                anomalies = check_restored(run.ledger, PartitionLog(marked.topic, n, log), self.before[n], time.time(), n in excused)
                run.report("trash", anomalies, f"{self.name}, offered as {'incomplete' if self.is_incomplete else 'complete'}: ")
            run.figures["trash_restores_incomplete" if excused else "trash_restores"] += 1
            if self.reason == "deleted" and not excused and not self.is_forgotten:
                with run.reporting("trash.committed-offset"):
                    persist(run, f"the group {self.name} has the offsets {marked.offsets}", self.has_offsets)

    def has_offsets(self) -> bool:
        return all(self.run.client.committed(self.name, self.name, n) == offset for n, offset in self.marked.offsets.items())

    def advance(self) -> dict[int, Log] | None:
        """Takes the operator's next step. A command that has failed may still have taken effect."""
        run, nothing = self.run, {n: Log(0, 0, []) for n in self.marked.partitions}
        leaders = {key[1]: placement.leader for key, placement in run.client.placements().items() if key[0] == self.name}
        if not leaders:
            return None if self.begin() else nothing
        if self.topic_id is None:
            raise RuntimeError(f"{self.name} exists before its restore")
        if not (waiting := {n for n, leader in leaders.items() if leader < 0}):
            logs = self.marked.read(self.name)
            if any(log.end < run.client.offset(self.name, n) for n, log in logs.items()):
                raise RuntimeError("a transaction is open")
            return logs
        if time.time() > self.began + STALLED_S and not run.has_faults() and self.emptied_brokers(self.began):
            if waiting <= self.destroyed_partitions():
                run.log(f"the restore of {self.name} has stalled, and the operator allows missing records")
                self.is_incomplete = True
                self.request()
            else:
                # A running restore never changes its source.
                run.log(f"the restore of {self.name} has stalled, and the operator begins again, because another copy exists")
                delete_topic(run, run.nodes, self.name)
        raise RuntimeError(f"{self.name} has the leaders {leaders}")

    def begin(self) -> bool:
        """Returns False if faults have left nothing to restore."""
        run, marked = self.run, self.marked
        # An acknowledged record has at least this many copies.
        copies = int(marked.topic.config["min.insync.replicas"])
        may_be_incomplete = not run.has_faults() and len(self.emptied_brokers(self.deleted_at)) >= copies
        listing = list_trash(run, marked.name)
        entries = [each for each in listing["entries"] if each["reason"] == self.reason and self.topic_id in (None, each["topic_id"])]
        entry = max(entries, key=lambda each: each["records"], default=None)
        self.is_incomplete = may_be_incomplete and not listing["problems"] and not (entry and entry["is_complete"])
        if entry is None:
            if self.is_incomplete and self.destroyed_partitions() == set(marked.partitions):
                return False
            raise RuntimeError(f"no entry has the reason {self.reason}: {listing}")
        options = ["--entry", entry["id"]] if len(listing["entries"]) > 1 else []
        options += ["--to", self.name] if self.name != marked.name else []
        options += [word for key, value in NO_BACKUP.items() for word in ("-c", f"{key}={value}") if marked.is_left_out]
        self.topic_id, self.options, self.began = entry["topic_id"], options, time.time()
        self.request()
        return True

    def request(self) -> None:
        # The number of partitions of a forgotten topic is unknown.
        options = self.options + ["--allow-missing"] * (self.is_incomplete or self.is_forgotten)
        execute(self.run, "trash", "restore", self.marked.name, *options, "--no-wait", "-b", self.run.nodes.bootstrap)
