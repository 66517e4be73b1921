"""A server to measure, and the clients that load it."""

import contextlib
import json
import os
import pathlib
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

CLOCK_TICKS = os.sysconf("SC_CLK_TCK")
MIB = 1 << 20
TRASH_LEVEL = 10
CREATE_TIMEOUT = "3m"
# Kafka rejects a request that causes more than 10,000 metadata records.
REQUEST_PARTITIONS_MAX = 5_000
# Kafka deletes the files of a topic this long after the topic.
DELETE_DELAY_SECONDS = 1
# The machine is quiet if it uses less than this number of CPUs during one sample.
QUIET_CPUS, QUIET_SAMPLE_SECONDS, QUIET_TIMEOUT_SECONDS = 0.25, 0.4, 5

Figures = dict[str, float]


def cpu_seconds(task: pathlib.Path) -> float:
    """`task` is the directory of a process or thread in /proc."""
    fields = (task / "stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / CLOCK_TICKS


def busy_cpus(seconds: float) -> float:
    """The average number of CPUs that the whole machine uses during the next seconds."""

    def ticks() -> int:
        user, nice, system, _idle, _iowait, irq, softirq = map(int, pathlib.Path("/proc/stat").read_text().split()[1:8])
        return user + nice + system + irq + softirq

    before = ticks()
    time.sleep(seconds)
    return (ticks() - before) / CLOCK_TICKS / seconds


def log(message: str) -> None:
    print(f"bench: {message}", file=sys.stderr, flush=True)


@contextlib.contextmanager
def timed(step: str) -> Iterator[None]:
    begun = time.monotonic()
    yield
    log(f"{step}: {time.monotonic() - begun:.0f} s")


class Target:
    """The addresses, processes and topic settings of a server."""

    def __init__(self, name: str, bootstrap: str, pids: list[int]) -> None:
        self.name, self.bootstrap, self.pids = name, bootstrap, pids
        # Settings of topics whose records are acknowledged from the page cache, and of those that are synced first.
        self.cached: list[str] = []
        self.synced: list[str] = []
        # Address and client settings of the TLS listener.
        self.secured: tuple[str, pathlib.Path] | None = None
        # Bytes in use, to compare before and after a change.
        self.memory: Callable[[], int] = self.resident
        # The threads of Java's just-in-time compiler, in /proc.
        self.compilers: list[pathlib.Path] = []
        # Such a cluster runs only the cases with `both_forms`.
        self.has_gateways_in_brokers = False
        self.has_trash = False
        self.idle_partitions = 0
        self.topics = 0
        self.resident_at_start = self.resident()

    def cpu(self) -> float:
        """The CPU seconds that the server has used, without Java's compiler, which is idle in a server that runs for long."""
        total = sum(cpu_seconds(pathlib.Path(f"/proc/{pid}")) for pid in self.pids)
        return total - sum(map(cpu_seconds, self.compilers))

    def _status(self, field: str) -> int:
        lines = (line for pid in self.pids for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines())
        return sum(int(line.split()[1]) * 1024 for line in lines if line.startswith(f"{field}:"))

    def resident(self) -> int:
        return self._status("VmRSS")

    def resident_peak(self) -> int:
        return self._status("VmHWM")


class Clients:
    """Runs `strom`, and the program `clients` in ../examples."""

    def __init__(self, strom: str, clients: str, replicas: int) -> None:
        self.program, self.clients, self.replicas = strom, clients, replicas
        self.files_deleted_at = 0.0

    def strom(self, target: Target, *arguments: str, secured: bool = False) -> Any:
        command = [self.program, *arguments, "-q", "-o", "json", *self.connection(target, secured)]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=True)
        return json.loads(done.stdout or "null")

    @staticmethod
    def connection(target: Target, secured: bool) -> list[str]:
        if not secured:
            return ["-b", target.bootstrap]
        assert target.secured, f"{target.name} has no TLS listener"
        address, properties = target.secured
        return ["-b", address, "--command-config", str(properties)]

    def create(self, target: Target, partitions: int, synced: bool = False) -> str:
        """Creates a topic and returns its name. A large number of partitions must be a multiple of REQUEST_PARTITIONS_MAX."""
        target.topics += 1
        topic = f"bench-{target.topics}"
        settings = sum((["--config", setting] for setting in (target.synced if synced else target.cached)), [])
        counts = ["--partitions", str(min(partitions, REQUEST_PARTITIONS_MAX)), "--replication-factor", str(self.replicas)]
        self.strom(target, "topic", "create", topic, *counts, *settings, "--timeout", CREATE_TIMEOUT)
        for count in range(2 * REQUEST_PARTITIONS_MAX, partitions + 1, REQUEST_PARTITIONS_MAX):
            self.strom(target, "topic", "alter", topic, "--partitions", str(count), "--timeout", CREATE_TIMEOUT)
        time.sleep(1)
        return topic

    def delete(self, target: Target, *topics: str) -> None:
        """Also purges the topics, so that all servers free the files now, and not during a later measurement."""
        for topic in topics:
            self.strom(target, "topic", "delete", topic, "--yes")
        for topic in topics if target.has_trash else ():
            self.strom(target, "trash", "purge", topic, "--yes")
        self.files_deleted_at = time.monotonic() + DELETE_DELAY_SECONDS

    def has_trash(self, target: Target) -> bool:
        levels = {feature["name"]: feature["finalized"] for feature in self.strom(target, "features", "describe")["features"]}
        return int(levels.get("strom.version") or 0) >= TRASH_LEVEL

    def settle(self) -> None:
        """Waits until the work of earlier measurements has ended, on all servers: deletions, write-back and Java's compiler."""
        time.sleep(max(0, self.files_deleted_at - time.monotonic()))
        deadline = time.monotonic() + QUIET_TIMEOUT_SECONDS
        while (busy := busy_cpus(QUIET_SAMPLE_SECONDS)) >= QUIET_CPUS:
            if time.monotonic() > deadline:
                log(f"the machine is not quiet: {busy:.2f} CPUs are busy before a measurement")
                break
        os.sync()

    @contextlib.contextmanager
    def many(self, target: Target, load: str, topic: str, count: int, *more: str) -> Iterator[subprocess.Popen[str]]:
        """Starts many small clients, and waits until all of them work. They end when their standard input does."""
        command = [self.clients, load, "--bootstrap", target.bootstrap, "--topic", topic, "--count", str(count), *more]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            assert process.stdin and process.stdout
            if process.stdout.readline() != "ready\n":
                raise RuntimeError(f"the {load} of {target.name} failed")
            yield process
            process.stdin.close()
            if process.wait(60):
                raise RuntimeError(f"the {load} of {target.name} failed")


@dataclass
class Case:
    """A measurement. table.py lists the rows that show its figures."""

    name: str
    measure: Callable[[Target], Figures]
    # Cases that compare sizes run once.
    once: bool = False
    # The case gets new servers, because memory that other cases have freed would hide what it allocates.
    alone: bool = False
    # In a cluster, the case also measures Strom with a gateway in each broker's process.
    both_forms: bool = False
