"""The part `memory`: whether the memory of a broker and a gateway levels off under a constant load."""

import argparse
import contextlib
import pathlib
import re
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

from bench.scale.tables import print_comparison
from bench.scale.testbed import ROUND_ROBIN, Testbed, produce
from bench.servers.measurement import MIB, Figures
from harness import wire

SECONDS, PARTITIONS = 75, [100]
SAMPLE_SECONDS = 0.25
MOMENTS = 4
METHOD = """## Memory

One broker and one gateway. {producers} idempotent producers write {memory_rate:,} records/s of 1 KiB to all partitions in turn, with
one record in each batch. {connections:,} further connections are idle. With `index.interval.bytes=64`, every batch has an
index entry. The figures are the anonymous resident memory, without the page cache. The slope is a least-squares fit
over the last third of the time.
"""


def add_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument("--producers", type=int, default=500, help="number of producers [default: %(default)s]")
    group.add_argument("--connections", type=int, default=5000, help="number of idle connections [default: %(default)s]")
    group.add_argument("--memory-rate", type=int, default=10_000, help="records per second of all producers [default: %(default)s]")


def anonymous_mib(pid: int) -> float:
    [kib] = re.findall(r"^RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text(), re.MULTILINE)
    return int(kib) * 1024 / MIB


def course(role: str, samples: list[tuple[float, float]], gigabytes_per_second: float) -> Figures:
    """`samples` are pairs of seconds and MiB."""
    figures = {f"{role}: MiB before the clients": samples[0][1]}
    for moment in range(1, MOMENTS + 1):
        figures[f"{role}: MiB after {100 * moment // MOMENTS} % of the time"] = samples[(len(samples) - 1) * moment // MOMENTS][1]
    slope = statistics.linear_regression(*zip(*samples[len(samples) * 2 // 3 :])).slope
    return figures | {f"{role}: final slope, MiB per minute": slope * 60, f"{role}: final slope, MiB per GB": slope / gigabytes_per_second}


def measure(bed: Testbed, build: str, partitions: int, options: argparse.Namespace) -> Figures:
    clients = bed.clients(1)
    with ThreadPoolExecutor() as threads, bed.cluster(build, 1, 1, 1) as cluster, contextlib.ExitStack() as connections:
        target = cluster.start_target(build)
        target.synced = ["index.interval.bytes=64"]
        topic = clients.create(target, partitions, synced=True)
        pids = {role: cluster.processes[role, 0].pid for role in ("broker", "gateway")}
        samples = {role: [(time.monotonic(), anonymous_mib(pid))] for role, pid in pids.items()}
        for _ in range(options.connections):
            connections.enter_context(wire.Connection(target.bootstrap)).request(wire.API_VERSIONS, 0, b"")
        load = ["--producers", options.producers, "--rate", options.memory_rate, "--linger", "0ms", *ROUND_ROBIN]
        producing = threads.submit(produce, clients, target, topic, options.seconds, load)
        # The producers start later than this, so they are still connected during the last sample.
        end = time.monotonic() + options.seconds
        while time.monotonic() < end and not producing.done():
            for role, pid in pids.items():
                samples[role].append((time.monotonic(), anonymous_mib(pid)))
            time.sleep(SAMPLE_SECONDS)
        speed = producing.result()["throughput"]["mb_per_s"]
    return {"MB/s": speed} | {label: value for role in pids for label, value in course(role, samples[role], speed / 1000).items()}


def run(bed: Testbed, options: argparse.Namespace) -> None:
    print(METHOD.format(**vars(options)), flush=True)
    for partitions in options.partitions:
        figures = {build: measure(bed, build, partitions, options) for build in bed.builds}
        print_comparison(f"{partitions:,} active segments, {options.seconds} s", figures)
