"""Cost under the steady load. Each limit follows from the clients' work and the configured periods. A slow machine only
does less, so no limit depends on speed."""

import collections
import dataclasses
import os
import pathlib
import time
from collections.abc import Iterator

from chaos.everything.ledger import Record
from chaos.everything.log_checker import Anomaly
from chaos.everything.nodes import BROKERS
from chaos.everything.run import BUCKET, Check
from chaos.everything.segment_files import TRASH

KIB, MIB = 1 << 10, 1 << 20
# The header of a batch, and a record's key and headers.
RECORD_OVERHEAD = 100
# The markers of a transaction and its records in the internal topics, and the record of a committed offset.
TRANSACTION_BYTES, COMMIT_BYTES = 1500, 150
# The records of a change in the schema registry.
SCHEMA_CHANGE_BYTES = 700


@dataclasses.dataclass
class Work:
    """What the clients and the timers demanded during the steady load."""

    seconds: float
    produced_bytes: int
    delivered_bytes: int
    # The most that the periods allow.
    segments: float
    compacted_bytes: float
    restore_points: float = 0
    copies: float = 0
    copied_bytes: float = 0
    cleanups: float = 0
    # For increments from before, which an open transaction can have kept for long. The cleanup reads and deletes each once.
    backlog_requests: int = 0


@dataclasses.dataclass
class Usage:
    uploaded_bytes: int
    downloaded_bytes: int
    requests: int
    # By the brokers, from files.
    read_bytes: int


def check_usage(work: Work, usage: Usage) -> Iterator[Anomaly]:
    objects = 8 * work.restore_points + 2 * work.segments + work.copies
    stored_bytes = 4 * work.produced_bytes + work.copied_bytes
    # Each record is read for two followers and uploaded twice.
    read_bytes = 6 * work.produced_bytes + 3 * work.delivered_bytes + 2 * work.copied_bytes + work.compacted_bytes
    limits = {
        "uploaded": (usage.uploaded_bytes, stored_bytes + 400 * objects + 64 * KIB),
        "downloaded": (usage.downloaded_bytes, 2 * (stored_bytes + work.delivered_bytes) + MIB * (1 + work.cleanups)),
        "requests": (usage.requests, 4 * work.segments + 3 * objects + 50 * work.cleanups + work.backlog_requests + 200),
        "read": (usage.read_bytes, read_bytes + MIB * (2 + work.seconds / 4)),
    }
    for kind, (used, limit) in limits.items():
        if used > limit:
            yield kind, (
                f"{used:,} in {work.seconds:.1f} s of steady load, and the limit is {limit:,.0f}. Clients wrote "
                f"{work.produced_bytes:,} bytes and read {work.delivered_bytes:,}"
            )


def process_figure(pid: int, file: str, name: str) -> int:
    lines = pathlib.Path(f"/proc/{pid}/{file}").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))


class Cost(Check):
    name = "cost"

    def steady_begins(self) -> None:
        self.began, self.before, self.delivered = time.time(), self.counters(), self.run.ledger.delivered_bytes
        self.memory = self.memory_by_node()
        self.earlier_increments = self.objects_by_folder()["increments"] if "backups" in self.run.features else 0

    def objects_by_folder(self) -> collections.Counter[str]:
        names = self.run.store.objects(BUCKET)
        return collections.Counter(name.split("/")[-2] for name in names if name.startswith(f"{self.run.prefixes[-1]}/"))

    def counters(self) -> collections.Counter[str]:
        counters = self.run.store.counters()
        counters["read"] = sum(process_figure(self.run.nodes.processes[node].pid, "io", "rchar") for node in BROKERS)
        return counters

    def memory_by_node(self) -> dict[tuple[str, int], int]:
        return {node: process_figure(process.pid, "status", "RssAnon") * KIB for node, process in self.run.nodes.processes.items()}

    def steady_ends(self) -> None:
        run, used, work = self.run, self.counters() - self.before, self.work(self.began)
        work.backlog_requests = sum(min(self.earlier_increments, used[f"requests.{verb} increments"]) for verb in ("GET", "DELETE"))
        # A manifest lists all segments, and is written after each one. With tiny segments, it is larger than they are.
        usage = Usage(used["bytes_in"] - used["bytes_in.manifests"], used["bytes_out"], used["requests"], used["read"])
        run.log(f"{usage} for {work}")
        for kind, text in check_usage(work, usage):
            if prefix := {"uploaded": "bytes_in.", "requests": "requests."}.get(kind):
                text += f". In detail: { {name.removeprefix(prefix): count for name, count in used.most_common() if name.startswith(prefix)} }"
            run.violation(f"cost.{kind}", text)
        self.check_processes()
        if "backups" in run.features:
            self.check_stored_objects()

    def work(self, since: float) -> Work:
        run, seconds = self.run, time.time() - since
        # Records of the last seconds before may still have been on their way. A mirror may be further behind.
        records = [record for record in self.records() if record.sent_at > since - 3 or record.topic.is_mirrored]
        commits = sum(commit.sent_at > since - 3 for commits in list(run.ledger.commits.values()) for commit in commits)
        transactions = len({record.transaction for record in records})
        produced = sum((record.size or 0) + RECORD_OVERHEAD for record in records)
        produced += transactions * TRANSACTION_BYTES + commits * COMMIT_BYTES
        produced += sum(sent_at > since - 3 for sent_at in self.schema_changes()) * SCHEMA_CHANGE_BYTES
        topics = run.existing_topics()
        segments = sum(topic.partitions * (2 + seconds * 1000 / int(topic.config["segment.ms"])) for topic in topics)
        compacted = [topic for topic in topics if topic.may_be_compacted]
        size = self.compacted_bytes({topic.name for topic in compacted})
        # Each of three replicas reads its log twice in each pass of log compaction.
        passes = 2 + seconds / run.seconds("log.cleaner.backoff.ms") if compacted else 0
        work = Work(seconds, produced, run.ledger.delivered_bytes - self.delivered, segments, 6 * passes * size)
        if "backups" not in run.features:
            return work
        work.restore_points = 1 + seconds / run.seconds("strom.backup.interval.ms")
        work.cleanups = 1 + seconds / run.seconds("strom.internal.backup.cleanup.interval.ms")
        rounds = 2 + seconds // run.seconds("strom.internal.backup.copy.interval.ms")
        work.copies = rounds * (3 + sum(topic.partitions for topic in compacted))
        work.copied_bytes = rounds * size
        return work

    def records(self) -> list[Record]:
        return [record for ledger in self.run.ledgers for record in list(ledger.records.values())]

    def schema_changes(self) -> list[float]:
        return [sent_at for ledger in self.run.ledgers for sent_at in list(ledger.schema_changes)]

    def compacted_bytes(self, names: set[str]) -> int:
        """An upper bound for the size of these topics and of the internal ones."""
        ledger, records = self.run.ledger, self.records()
        size = sum((record.size or 0) + RECORD_OVERHEAD for record in records if record.topic.name in names)
        size += len({record.transaction for record in records}) * TRANSACTION_BYTES
        size += len(self.schema_changes()) * SCHEMA_CHANGE_BYTES
        return size + sum(map(len, list(ledger.commits.values()))) * COMMIT_BYTES

    def check_processes(self) -> None:
        run = self.run
        for node, memory in self.memory_by_node().items():
            name = f"{node[0]}-{node[1]}"
            if memory > 256 * MIB or memory > self.memory[node] + 64 * MIB:
                run.violation("cost.memory", f"{name} went from {self.memory[node] // MIB} to {memory // MIB} MiB")
            files = len(os.listdir(f"/proc/{run.nodes.processes[node].pid}/fd"))
            on_disk = sum(len(names) for folder, _, names in os.walk(run.nodes.data_dir(node)) if TRASH not in folder)
            if files > on_disk + 250:
                run.violation("cost.open-files", f"{name} has {files} open files and sockets, and {on_disk} files on disk")
            run.figures["memory_mib_max"] = max(run.figures["memory_mib_max"], memory // MIB)

    def check_stored_objects(self) -> None:
        """Objects other than segments belong to restore points, so their number stops growing when those expire."""
        run, counts = self.run, self.objects_by_folder()
        run.figures["objects"] = counts.total()
        age_s = time.time() - min((topic.exists.start for topic in run.ledger.topics), default=self.began) + 5
        periods = ["strom.backup.retention.ms", "strom.internal.backup.expiry.delay.ms", "strom.internal.backup.copy.interval.ms"]
        work = self.work(time.time() - min(age_s, 2 * sum(map(run.seconds, periods)) + 30))
        limit = 8 * work.restore_points + 3 * work.copies + 10 * len(run.retry("metadata", run.client.placements)) + 100
        if counts.total() - counts["segments"] > limit:
            run.violation("cost.objects", f"more than {limit:.0f} objects besides the segments: {dict(counts)}")
