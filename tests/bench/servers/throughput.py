"""Cases with few clients, which write and read as fast as possible or measure acknowledgements."""

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

from bench.servers.measurement import MIB, Case, Clients, Figures, Target

PARTITIONS, RECORD_BYTES, CONSUMERS = 6, 1024, 10
LARGE = ["--batch-size", "1000000", "--linger", "5ms"]
SMALL = ["--batch-size", "16384", "--linger", "1ms"]
# Neither client decodes records. The ordinary one checks CRCs, which costs more than the server's work.
ORDINARY, RAW = ["--no-decode"], ["--raw"]
# Java compiles a method only after thousands of calls, and large fetches read a GB in fewer than 200 requests.
MANY_FETCHES = [*RAW, "--partition-max-bytes", "20k", "--duration", "5s"]
LATENCY_RATE, LATENCY_SECONDS = 20_000, 10
# Strom sends records without copies only if they are older than its checkpoint of the high watermark, which it writes
# every 5 seconds. A real backlog is that old, so the reads wait for the checkpoint, on all servers.
BACKLOG_AGE_SECONDS = 6
# CPU time is counted in ticks of 10 ms. Consumers read the backlog again until the server has used this much.
READ_CPU_SECONDS_MIN = 1.0


class Throughput:
    """`megabytes` is the size of a topic."""

    def __init__(self, clients: Clients, megabytes: int) -> None:
        self.clients, self.records = clients, megabytes * 1_000_000 // RECORD_BYTES
        # The topic that all reading cases share, for each server. It stays in the page cache, so every read costs the same.
        self.backlogs: dict[str, str] = {}
        self.backlogs_ready_at = 0.0

    def _write(self, target: Target, topic: str, records: int, options: Sequence[str], secured: bool = False) -> Any:
        """Returns the report of `strom bench`."""
        amount = ["--topic", topic, "--records", str(records), "--record-size", str(RECORD_BYTES)]
        return self.clients.strom(target, "bench", "produce", *amount, *options, secured=secured)

    def _filled_topic(self, target: Target, records: int, options: Sequence[str]) -> str:
        topic = self.clients.create(target, PARTITIONS)
        self._write(target, topic, records, options)
        return topic

    def _read(self, target: Target, topic: str, consumers: int, options: Sequence[str], secured: bool) -> int:
        """Reads the topic with several consumers at once. Returns the number of records that they have read together."""
        consume = partial(self.clients.strom, target, "bench", "consume", topic, *options, secured=secured)
        with ThreadPoolExecutor(consumers) as threads:
            reports = [threads.submit(consume) for _ in range(consumers)]
        return sum(report.result()["throughput"]["records"] for report in reports)

    def warm_up(self, target: Target, secured: bool) -> None:
        """Lets Java compile the code that the cases use, also for TLS if `secured` is set. Writes the backlog."""
        topic = self._filled_topic(target, self.records // 4, SMALL)
        self._read(target, topic, 4, MANY_FETCHES, secured=False)
        if secured:
            self._read(target, topic, 4, MANY_FETCHES, secured=True)
            self._write(target, topic, self.records // 2, LARGE, secured=True)
        self.clients.delete(target, topic)
        self.backlogs[target.name] = self._filled_topic(target, self.records, LARGE)
        self.backlogs_ready_at = time.monotonic() + BACKLOG_AGE_SECONDS

    def consume(self, target: Target, consumers: int, options: Sequence[str], secured: bool = False) -> Figures:
        time.sleep(max(0, self.backlogs_ready_at - time.monotonic()))
        self.clients.settle()
        records, used = 0, 0.0
        cpu, begun = target.cpu(), time.monotonic()
        while used < READ_CPU_SECONDS_MIN:
            records += self._read(target, self.backlogs[target.name], consumers, options, secured)
            used = target.cpu() - cpu
        gigabytes = records * RECORD_BYTES / 1e9
        return {"MB/s": gigabytes * 1000 / (time.monotonic() - begun), "cpu": used / gigabytes}

    def produce(self, target: Target, share: float, options: Sequence[str], synced: bool = False, secured: bool = False) -> Figures:
        """Writes this share of a topic's usual size."""
        topic, records = self.clients.create(target, PARTITIONS, synced), int(self.records * share)
        self.clients.settle()
        cpu = target.cpu()
        report = self._write(target, topic, records, options, secured)
        used = target.cpu() - cpu
        self.clients.delete(target, topic)
        return {"MB/s": report["throughput"]["mb_per_s"], "cpu": used / (records * RECORD_BYTES / 1e9)}

    def _acknowledgements(self, target: Target, topic: str) -> Figures:
        """Writes at a fixed rate, and deletes the topic."""
        report = self._write(target, topic, LATENCY_RATE * LATENCY_SECONDS, ["--rate", str(LATENCY_RATE), "--linger", "1ms"])
        self.clients.delete(target, topic)
        return {name: report["ack_latency_ms"][name] for name in ("p50", "p99", "p999")}

    def latency(self, target: Target, synced: bool = False) -> Figures:
        topic = self.clients.create(target, PARTITIONS, synced)
        self.clients.settle()
        return self._acknowledgements(target, topic)

    def deletion_latency(self, target: Target) -> Figures:
        """Writes two large topics, and deletes them while acknowledgements are measured. One is on the disk by then, and
        the other one only in the page cache."""
        topic = self.clients.create(target, PARTITIONS)
        on_disk = self._filled_topic(target, self.records, LARGE)
        self.clients.settle()
        in_page_cache = self._filled_topic(target, self.records, LARGE)
        with ThreadPoolExecutor() as threads:
            figures = threads.submit(self._acknowledgements, target, topic)
            # Strom frees the files with the purge, and Kafka a second later. Both must do so during the measurement.
            time.sleep(1)
            self.clients.delete(target, on_disk, in_page_cache)
        return figures.result()

    @staticmethod
    def memory(target: Target) -> Figures:
        """The resident memory after the start, and the highest one since then."""
        return {"idle": target.resident_at_start / MIB, "peak": target.resident_peak() / MIB}

    def cases(self) -> list[Case]:
        """The reading cases come first, because later writes may push the backlog out of the page cache."""
        return [
            Case("consume", lambda target: self.consume(target, 1, ORDINARY), both_forms=True),
            Case("fan-out", lambda target: self.consume(target, CONSUMERS, ORDINARY), both_forms=True),
            Case("raw", lambda target: self.consume(target, 1, RAW), both_forms=True),
            Case("raw-fan-out", lambda target: self.consume(target, CONSUMERS, RAW), both_forms=True),
            Case("tls-consume", lambda target: self.consume(target, 1, ORDINARY, secured=True)),
            Case("produce", lambda target: self.produce(target, 1, LARGE), both_forms=True),
            Case("small", lambda target: self.produce(target, 0.25, SMALL)),
            Case("synced", lambda target: self.produce(target, 0.5, LARGE, synced=True)),
            Case("tls-produce", lambda target: self.produce(target, 0.5, LARGE, secured=True)),
            Case("latency", self.latency),
            Case("synced-latency", lambda target: self.latency(target, synced=True)),
            Case("deletion-latency", self.deletion_latency),
            Case("memory", self.memory, once=True),
        ]
