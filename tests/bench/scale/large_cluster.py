"""The part `large-cluster`: three real controllers, and the simulated brokers of ../examples/brokers."""

import argparse
import json
import pathlib
import subprocess
import time
from typing import Any

from bench.scale.stages import thread_times
from bench.scale.tables import distribution, print_comparison
from bench.scale.testbed import Testbed
from bench.servers.measurement import MIB, Figures, Target, cpu_seconds

SECONDS, PARTITIONS = 15, [10_000]
# Added to the base port. Nothing listens on the brokers' ports.
BROKERS_OFFSET = 99
METHOD = """## Large cluster

{brokers} simulated brokers send heartbeats, ping the controllers, watch the metadata and answer restore points. They have no logs,
so they answer at once, and they send no pings to each other and no reports of status or load. They share one process, and the
CPUs with the controllers. Each second, a topic is created and a restore point is due. A pause is the longest time between a
broker's answer to a hold and the end of that hold. The slow broker delays only its answers to restore points.
"""


def add_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument("--brokers", type=int, default=200, help="number of simulated brokers [default: %(default)s]")
    group.add_argument("--slow-ms", type=int, default=200, help="delay of the slow broker [default: %(default)s]")
    group.add_argument("--simulator", metavar="PROGRAM", help="a build of tests/bench/examples/brokers")


def measure_period(simulator: subprocess.Popen[str], pids: list[int], seconds: int, delay_ms: int) -> Figures:
    def next_period() -> Any:
        assert simulator.stdout
        print(delay_ms, file=simulator.stdin, flush=True)
        if not (line := simulator.stdout.readline()):
            raise RuntimeError("the simulated brokers have failed")
        return json.loads(line)

    def times() -> tuple[dict[int, float], dict[int, float]]:
        """The CPU seconds of the processes and of their threads."""
        threads = {thread: used for pid in pids for thread, (_, used) in thread_times(pid).items()}
        return {pid: cpu_seconds(pathlib.Path(f"/proc/{pid}")) for pid in pids}, threads

    next_period()
    before = times()
    time.sleep(seconds)
    processes, threads = (
        sorted((used - earlier.get(key, 0)) * 100 / seconds for key, used in later.items()) for earlier, later in zip(before, times())
    )
    period = next_period()
    return {
        "busiest controller, % of a core": processes[-1],
        "least busy controller, % of a core": processes[0],
        "busiest thread of a controller, % of a core": threads[-1],
        "largest controller, MiB": max(Target("controller", "", [pid]).resident() for pid in pids) / MIB,
        "heartbeats per second": len(period["heartbeats_ms"]) / seconds,
        "heartbeats of fenced brokers": period["fenced"],
        **distribution("round trip of a heartbeat, ms", period["heartbeats_ms"]),
        **distribution("new topic on all brokers, ms", period["topic_creations_ms"]),
        "restore points taken": period["restore_points"],
        "pauses without a restore point": len(period["pauses_ms"]) - period["restore_points"],
        **distribution("pause, ms", period["pauses_ms"]),
    }


def measure(bed: Testbed, build: str, partitions: int, options: argparse.Namespace) -> list[Figures]:
    """Returns the figures without and with a slow broker."""
    with bed.cluster(build, 3, 0, 0) as cluster:
        cluster.settings |= {"strom.backup.enable": "true", "strom.backup.interval.ms": 1000}
        pids = cluster.start_target(build).pids
        command = [
            options.simulator, "--controllers", ",".join(cluster.controller_addresses()), "--brokers", options.brokers,
            "--partitions", partitions, "--first-port", cluster.base_port + BROKERS_OFFSET,
        ]
        with subprocess.Popen(list(map(str, command)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as simulator:
            try:
                if not simulator.stdout or simulator.stdout.readline() != "ready\n":
                    raise RuntimeError("the simulated brokers have not started")
                return [measure_period(simulator, pids, options.seconds, delay_ms) for delay_ms in (0, options.slow_ms)]
            finally:
                simulator.kill()


def run(bed: Testbed, options: argparse.Namespace) -> None:
    print(METHOD.format(brokers=options.brokers), flush=True)
    for partitions in options.partitions:
        periods = {build: measure(bed, build, partitions, options) for build in bed.builds}
        for index, variant in enumerate(("no slow broker", f"one broker is {options.slow_ms} ms late")):
            print_comparison(f"{partitions:,} partitions, {variant}", {build: figures[index] for build, figures in periods.items()})
