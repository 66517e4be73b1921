"""The part `cloud`: Strom and Kafka with a slow disk and a slow network. All servers run at the same time, and take turns."""

import argparse
import contextlib
import itertools
import os
import pathlib
from collections.abc import Callable
from functools import partial

from bench.kafka import Kafka
from bench.scale.network import measure_round_trip_ms
from bench.scale.producer_performance import ProducerPerformance
from bench.scale.tables import print_comparison
from bench.scale.testbed import ROUND_ROBIN, Testbed, choices, produce, touch
from bench.servers.measurement import Figures, Target, timed
from bench.servers.preparation import KAFKA_SETTINGS
from bench.servers.results import KAFKA

SECONDS, PARTITIONS = 4, [1, 16, 64, 2000]
DURABILITIES, CLIENTS = ("synced", "page-cache"), ("strom", "java")
CLIENT_NAMES = {"strom": "strom bench", "java": "ProducerPerformance"}
BUFFER_BYTES, PRODUCERS = 64 << 20, 4
NARROW_PARTITIONS, NARROW_PRODUCERS = 16, 16
WARM_UP_SECONDS = 3
# Kafka would still delete such a topic during the next measurements, so it stays.
DELETED_PARTITIONS_MAX = 500
METHOD = """## Cloud

Three controllers, three brokers and replication factor 3. {gateways} Synced topics of Kafka have `flush.messages=1`.

- Each fsync, fdatasync, syncfs and O_DSYNC write takes {sync_ms:g} ms longer than on this disk. Concurrent ones do not queue.
  Kafka syncs a segment and its two indexes one after the other, and each is delayed even if the file is unchanged.
- All TCP packets, also those of clients, pass a relay that shares the CPUs with the servers. A round trip takes {round_trip_ms:g} ms
  ({measured_ms:.2f} ms measured while idle), and each flow is limited to {flow_mbits:,} Mbit/s.
- Latency is measured at {rate:,} records/s of 1 KiB. `strom bench` counts from the time when a record is due. ProducerPerformance
  counts from the call of `send`, in whole ms. Its records have random keys, while `strom bench` uses the partitions in turn.
- Disk writes are the requests of the device in /proc/diskstats, for all three replicas, including a final sync.
"""


def add_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument("--durabilities", type=choices(*DURABILITIES), default=DURABILITIES, help=f"some of {','.join(DURABILITIES)}")
    group.add_argument("--clients", type=choices(*CLIENTS), default=CLIENTS, help="strom (strom bench), java (ProducerPerformance) or both")
    group.add_argument("--sync-ms", type=float, default=2, help="delay of each sync [default: %(default)s]")
    group.add_argument("--round-trip-ms", type=float, default=1, help="round trip between two processes [default: %(default)s]")
    group.add_argument("--flow-mbits", type=int, default=5000, help="limit of each flow [default: %(default)s]")
    group.add_argument("--narrow-flow-mbits", type=int, default=100,
                       help="limit in a further case, which few cores can reach. 0 skips it [default: %(default)s]")
    group.add_argument("--rate", type=int, default=2000, help="records per second for latencies [default: %(default)s]")
    group.add_argument("--gateway", action="store_true", help="use a free-standing gateway instead of one in each broker")
    group.add_argument("--kafka", action="append", default=[], metavar="KEY=VALUE", help="another setting for Kafka")
    group.add_argument("--no-kafka", action="store_true", help="do not measure Kafka")


def disk_writes(directory: pathlib.Path) -> int:
    """The number of writes that the directory's device has completed, after a sync."""
    os.sync()
    device = directory.stat().st_dev
    for fields in map(str.split, pathlib.Path("/proc/diskstats").read_text().splitlines()):
        if os.makedev(int(fields[0]), int(fields[1])) == device:
            return int(fields[7])
    raise RuntimeError(f"{directory} is not on a block device. Choose another directory with --dir")


class Cloud:
    def __init__(self, bed: Testbed, options: argparse.Namespace) -> None:
        self.bed, self.options, self.clients = bed, options, bed.clients(3)

    def start(self, running: contextlib.ExitStack) -> list[Target]:
        library, delay = str(self.bed.native("slow_disk.so")), {"BENCH_SYNC_DELAY_US": str(round(self.options.sync_ms * 1000))}
        targets = []
        for build in self.bed.builds:
            cluster = running.enter_context(self.bed.cluster(build, 3, 3, int(self.options.gateway)))
            cluster.libraries, cluster.variables = [library], delay
            targets.append(cluster.start_target(build))
        if not self.options.no_kafka:
            kafka = Kafka(running.enter_context(self.bed.folder("kafka")), 3, [*KAFKA_SETTINGS, *self.options.kafka])
            kafka.variables = {"LD_PRELOAD": library, **delay}
            running.callback(kafka.stop)
            kafka.start()
            targets.append(Target(KAFKA, kafka.bootstrap, kafka.pids()))
            targets[-1].synced = ["flush.messages=1"]
        for target in targets:
            target.has_trash = self.clients.has_trash(target)
        return targets

    def warm_up(self, target: Target) -> None:
        """Lets Java compile the code for many requests."""
        for synced in (False, True):
            topic = self.clients.create(target, NARROW_PARTITIONS, synced)
            self._throughput(target, topic, 16384, PRODUCERS, min(WARM_UP_SECONDS, self.options.seconds))
            self.clients.delete(target, topic)

    def _throughput(self, target: Target, topic: str, batch_bytes: int, producers: int, seconds: int) -> tuple[float, float]:
        """Returns MB/s and MB."""
        load = ["--producers", producers, "--buffer", BUFFER_BYTES // producers, "--batch-size", batch_bytes, "--linger", "5ms"]
        report = produce(self.clients, target, topic, seconds, load)["throughput"]
        return report["mb_per_s"], report["bytes"] / 1e6

    def _latency(self, target: Target, topic: str, partitions: int) -> tuple[float, float, float]:
        """Returns the median, the 99th percentile and MB."""
        load = ["--producers", PRODUCERS, "--rate", self.options.rate, "--linger", "1ms", *(ROUND_ROBIN if partitions > 1 else [])]
        report = produce(self.clients, target, topic, self.options.seconds, load)
        return report["ack_latency_ms"]["p50"], report["ack_latency_ms"]["p99"], report["throughput"]["bytes"] / 1e6

    def _with_writes(self, load: Callable[[], tuple[float, ...]]) -> list[float]:
        """Replaces the last figure of the load, its MB, by the disk writes per MB."""
        before = disk_writes(self.bed.directory)
        *figures, megabytes = load()
        return [*figures, (disk_writes(self.bed.directory) - before) / megabytes]

    def measure(self, target: Target, partitions: int, synced: bool) -> Figures:
        topic, seconds = self.clients.create(target, partitions, synced), self.options.seconds
        # Java's producer reserves a whole batch for each partition.
        batch_bytes = max(16384, min(1_000_000, BUFFER_BYTES // partitions // 4))
        java = ProducerPerformance(target.bootstrap, topic, BUFFER_BYTES)
        loads: dict[str, tuple[Callable[[], tuple[float, ...]], ...]] = {
            "strom": (partial(self._latency, target, topic, partitions), partial(self._throughput, target, topic, batch_bytes, PRODUCERS, seconds)),
            "java": (partial(java.latency, seconds, self.options.rate), partial(java.throughput, seconds, batch_bytes)),
        }
        touch(self.clients, target, topic, partitions)
        figures = Figures()
        for client in self.options.clients:
            self.clients.settle()
            with timed(f"{target.name}, {CLIENT_NAMES[client]}"):
                (p50, p99, paced_writes), (speed, writes) = map(self._with_writes, loads[client])
            if synced and p50 < self.options.sync_ms:
                raise RuntimeError(f"{target.name} acknowledges in {p50} ms, so native/slow_disk.c misses its syncs")
            rows = {"MB/s": speed, "disk writes per MB": writes, "fixed rate, p50 ms": p50, "fixed rate, p99 ms": p99,
                    "fixed rate, disk writes per MB": paced_writes}
            figures |= {f"{CLIENT_NAMES[client]}: {label}": value for label, value in rows.items()}
        if partitions <= DELETED_PARTITIONS_MAX:
            self.clients.delete(target, topic)
        return figures

    def measure_narrow(self, target: Target) -> Figures:
        """The clients have many flows, so those between the servers are the limit."""
        topic = self.clients.create(target, NARROW_PARTITIONS)
        touch(self.clients, target, topic, NARROW_PARTITIONS)
        self.clients.settle()
        speed, _ = self._throughput(target, topic, 256 << 10, NARROW_PRODUCERS, self.options.seconds)
        self.clients.delete(target, topic)
        return {"strom bench: MB/s": speed}


def run(bed: Testbed, options: argparse.Namespace) -> None:
    cloud = Cloud(bed, options)
    with contextlib.ExitStack() as running:
        limit_flows = running.enter_context(bed.network.slowed(bed.native("relay"), options.round_trip_ms, options.flow_mbits))
        gateways = "Strom has one free-standing gateway." if options.gateway else "Strom has a gateway in each broker."
        print(METHOD.format(gateways=gateways, measured_ms=measure_round_trip_ms(), **vars(options)), flush=True)
        with timed("start"):
            targets = cloud.start(running)
        with timed("warm-up"):
            for target in targets:
                cloud.warm_up(target)
        if options.narrow_flow_mbits:
            limit_flows(options.narrow_flow_mbits)
            title = f"page-cache, {NARROW_PARTITIONS} partitions, {options.narrow_flow_mbits:,} Mbit/s for each flow"
            print_comparison(title, {target.name: cloud.measure_narrow(target) for target in targets})
            limit_flows(options.flow_mbits)
        for partitions, durability in itertools.product(sorted(options.partitions), options.durabilities):
            figures = {target.name: cloud.measure(target, partitions, durability == "synced") for target in targets}
            print_comparison(f"{durability}, {partitions:,} {'partition' if partitions == 1 else 'partitions'}", figures)
