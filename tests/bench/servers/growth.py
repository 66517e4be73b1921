"""Cases that show what each connection, producer, consumer group, share consumer and partition costs."""

import contextlib
import json
import time
from functools import partial

from bench.servers.measurement import REQUEST_PARTITIONS_MAX, Case, Clients, Figures, Target
from bench.servers.throughput import PARTITIONS, RECORD_BYTES, SMALL

LOADS = ["connections", "producers", "groups"]
SIZES = [10, 100, 1000]
PARTITION_SIZES = [100, 10_000]
RECORDS_PER_SECOND = 5_000
WARM_UP_SECONDS, SETTLE_SECONDS, WATCHED_SECONDS = 8, 2, 5
SHARE_CONSUMERS, SHARE_PARTITIONS = 1000, 10
IDLE_SETTLE_SECONDS, IDLE_WATCHED_SECONDS = 15, 10
KIB = 1024


def busy(target: Target, seconds: int) -> float:
    """The CPU time in ms that the server uses per second."""
    cpu = target.cpu()
    time.sleep(seconds)
    return (target.cpu() - cpu) * 1000 / seconds


class Growth:
    """`megabytes` is the size of the topic that the share group reads."""

    def __init__(self, clients: Clients, megabytes: int) -> None:
        self.clients, self.megabytes = clients, megabytes

    def sizes(self, target: Target, load: str) -> Figures:
        """Measures the CPU time for 1,000, 100 and 10 clients. The largest number comes first, and warms the server up."""
        figures = Figures()
        for size in reversed(SIZES):
            topic = self.clients.create(target, PARTITIONS)
            with self.clients.many(target, load, topic, size):
                time.sleep(SETTLE_SECONDS if figures else WARM_UP_SECONDS)
                figures[str(size)] = busy(target, WATCHED_SECONDS)
            self.clients.delete(target, topic)
        return figures

    def partitions(self, target: Target) -> Figures:
        """Writes at the same rate to 100 and to 10,000 partitions. The topics remain, because deleting them takes long."""
        figures = Figures()
        for size in PARTITION_SIZES:
            with self.clients.many(target, "partitions", self.clients.create(target, size), RECORDS_PER_SECOND):
                time.sleep(WARM_UP_SECONDS)
                figures[str(size)] = busy(target, WATCHED_SECONDS)
        return figures

    def footprint(self, target: Target) -> Figures:
        """Measures the memory for each client. All of them stay connected, so that none reuses the memory of another."""
        figures, count = Figures(), max(SIZES)
        with contextlib.ExitStack() as running:

            def add(load: str, clients: int) -> int:
                running.enter_context(self.clients.many(target, load, self.clients.create(target, PARTITIONS), clients))
                time.sleep(SETTLE_SECONDS)
                return target.memory()

            for load in LOADS:
                before = add(load, 1)  # the first client causes allocations that the others share
                figures[load] = (add(load, count) - before) / count / KIB
        return figures

    def idle(self, target: Target) -> Figures:
        """Creates many partitions without records."""
        before, topic = target.memory(), ""
        for _ in range(0, target.idle_partitions, REQUEST_PARTITIONS_MAX):
            topic = self.clients.create(target, REQUEST_PARTITIONS_MAX)
        with self.clients.many(target, "connections", topic, 1):
            pass  # all partitions have leaders now
        time.sleep(IDLE_SETTLE_SECONDS)
        cpu = busy(target, IDLE_WATCHED_SECONDS)
        return {"cpu": cpu, "memory": (target.memory() - before) / target.idle_partitions / KIB}

    def share(self, target: Target) -> Figures:
        """Reads a topic with many consumers of one share group, which has the name of the topic."""
        topic, records = self.clients.create(target, SHARE_PARTITIONS), self.megabytes * 1_000_000 // RECORD_BYTES
        begin = ["--set", "share.auto.offset.reset=earliest"]
        self.clients.strom(target, "config", "alter", "--group", topic, *begin)
        amount = ["--topic", topic, "--records", str(records), "--record-size", str(RECORD_BYTES)]
        self.clients.strom(target, "bench", "produce", *amount, *SMALL)
        self.clients.settle()
        with self.clients.many(target, "share", topic, SHARE_CONSUMERS, "--records", str(records)) as consumers:
            assert consumers.stdin and consumers.stdout
            time.sleep(SETTLE_SECONDS)
            cpu = target.cpu()
            print(file=consumers.stdin, flush=True)
            seconds = json.loads(consumers.stdout.readline())["seconds"]
            used = target.cpu() - cpu
        self.clients.delete(target, topic)
        gigabytes = records * RECORD_BYTES / 1e9
        return {"MB/s": gigabytes * 1000 / seconds, "cpu": used / gigabytes}

    def cases(self) -> list[Case]:
        return [
            *(Case(load, partial(self.sizes, load=load), once=True) for load in LOADS),
            Case("share", self.share),
            Case("partitions", self.partitions, once=True),
            Case("footprint", self.footprint, once=True, alone=True),
            Case("idle", self.idle, once=True, alone=True),
        ]
