"""The part `ceilings`: the CPU time per GB of each serial stage. Its inverse is the throughput that more cores cannot raise."""

import argparse
import contextlib
import itertools
import os
import pathlib
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

from bench.scale.stages import ProcessProbe, Program, Stage, measure_stages
from bench.scale.tables import print_comparison, print_rows
from bench.scale.testbed import StromCluster, Testbed, choices, produce, touch
from bench.servers.measurement import Figures, Target
from bench.servers.results import rounded
from bench.servers.throughput import LARGE, RECORD_BYTES
from harness import s3
from harness.authority import Authority
from harness.ports import free_ports
from harness.waiting import Wait

SECONDS, PARTITIONS = 4, [6, 1000]
LOADS, PROTOCOLS = ("synced", "page-cache", "uploads"), ("plaintext", "tls")
PRODUCERS = ["--producers", "4", *LARGE]
# Locks are measured at this share of the highest rate.
LOCK_LOAD = 0.25
UPLOAD_PARTITIONS, SEGMENT_BYTES = 6, 16 << 20
# Only the series without labels, which is the sum of all topics.
COPIED = "kafka_server_brokertopicmetrics_remotecopybytes_total(?= )"
COPY_LAG = "kafka_server_brokertopicmetrics_remotecopylagbytes"
# Of each role and kind. Several stages can have the same name.
STAGES_SHOWN, STAGES_COMPARED = 3, 30
SHOWN_SECONDS_PER_GB_MIN = 0.005
# The default of strom.log.writer.threads on a large machine.
WRITERS_MAX = 16
# Tokio's threads. They share their work, and there are more of them with more cores.
RUNTIME_THREADS = ("tokio-rt-worker", "tokio-runtime-w")
METHOD = """## Ceilings

Seconds per GB, for the busiest process of each role. Ceilings are calculated: 1 GB divided by these seconds. Producers write
batches of 1 MB through one gateway to three brokers, each of which stores every byte. For uploads, one broker copies existing
segments to S3. With TLS, clients, internal calls and uploads all use it.

- thread: CPU time from /proc, of the busiest thread with this name. The threads of the main Tokio runtime are no serial stage,
  because their number grows with the cores. They are listed, but do not count as the busiest thread.
- part: `log-writer` shares its jobs with a pool, and takes most of them itself if no other core is free. Sampled stacks divide
  its CPU time into serial work and jobs. A round waits for all its jobs, and a log is written by one thread at a time. So the
  thread's figure is calculated: the serial work, plus the jobs divided by the number of partitions, or by 16 if there are more.
  That assumes an even load. A build without a pool shows the measured time.
- task: CPU time of a single Tokio task, from the thread's clock before and after each poll. That adds two system calls to a
  poll. The name is the outermost function in most of the task's sampled stacks.
- lock: time for which a single mutex or write lock is held, from samples of its state. That includes the time in which its
  holder waits for the disk or for a CPU, so it is an upper bound. To keep the latter short, writes are repeated at a quarter of
  the rate for this figure. A lock is sampled once a thread has slept on it, and has the name of that thread's function. Other
  locks are not seen. The locks of a file's sync and of a group commit are left out, because their holders wait for the disk.
"""


def add_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument("--loads", type=choices(*LOADS), default=LOADS, help=f"some of {','.join(LOADS)}")
    group.add_argument("--protocols", type=choices(*PROTOCOLS), default=PROTOCOLS, help=f"some of {','.join(PROTOCOLS)}")


@dataclass
class Profile:
    megabytes_per_second: float
    # By role, in seconds per GB, with the busiest one first.
    stages: dict[str, list[Stage]]

    def summary(self) -> Figures:
        figures, busiest = {"MB/s on this machine": self.megabytes_per_second}, defaultdict[str, float](float)
        for (role, stages), kind in itertools.product(self.stages.items(), ("process", "thread", "task", "lock")):
            seconds = max((stage.seconds for stage in stages if stage.kind == kind and stage.name not in RUNTIME_THREADS), default=0)
            figures[f"{role}: all threads, s/GB" if kind == "process" else f"{role}: busiest {kind}, s/GB"] = seconds
            busiest[kind] = max(busiest[kind], seconds)
        figures["calculated ceiling of threads and tasks, GB/s"] = 1 / max(busiest["thread"], busiest["task"])
        return figures | ({"calculated ceiling of locks, GB/s": 1 / busiest["lock"]} if busiest["lock"] else {})

    def rows(self) -> Iterator[list[str]]:
        for (role, stages), kind in itertools.product(self.stages.items(), ("thread", "part", "task", "lock")):
            # The busiest stage of a name is the last to be inserted.
            seconds = {stage.name: stage.seconds for stage in reversed(stages) if stage.kind == kind}
            for name in sorted(seconds, key=lambda name: -seconds[name])[: STAGES_SHOWN + (kind == "thread")]:
                if seconds[name] >= SHOWN_SECONDS_PER_GB_MIN:
                    yield [role, kind, f"`{name}`", rounded(seconds[name], 2), rounded(1 / seconds[name], 2)]


class Ceilings:
    def __init__(self, bed: Testbed, seconds: int) -> None:
        self.bed, self.seconds = bed, seconds
        self.programs = {name: Program(binary) for name, binary in bed.builds.items()}
        self.authority = Authority(bed.directory, "ca")

    @contextlib.contextmanager
    def _probed(self, build: str, brokers: int) -> Iterator[StromCluster]:
        # The probes' logs are in memory, so that they cause no disk writes.
        with tempfile.TemporaryDirectory(dir="/dev/shm") as logs, self.bed.cluster(build, 1, brokers, 1) as cluster:
            tables = cluster.dir / "task-tables"
            tables.write_text("".join(f"{position:x}\n" for position in self.programs[build].task_tables))
            cluster.libraries = [str(self.bed.native("stages.so"))]
            cluster.variables = {"BENCH_TASK_TABLES": str(tables), "BENCH_STAGE_LOGS": logs}
            yield cluster

    def _start(self, build: str, cluster: StromCluster, has_tls: bool) -> Target:
        secured = cluster.secure(self.authority) if has_tls else None
        target = cluster.start_target(build)
        target.secured = secured
        return target

    def _profile(
        self, build: str, cluster: StromCluster, roles: list[str], partitions: int, work: Callable[[], int],
        paced: Callable[[float], int] | None = None,
    ) -> Profile:
        """`work` returns the bytes that it has moved. `paced` does the same with a limit in MB/s."""
        nodes, logs = [node for node in cluster.all if node[0] in roles], pathlib.Path(cluster.variables["BENCH_STAGE_LOGS"])
        writers = min(partitions, WRITERS_MAX)
        probes = [ProcessProbe(self.programs[build], cluster.processes[node].pid, logs, writers) for node in nodes]
        os.sync()
        speed, loaded = measure_stages(probes, work, STAGES_COMPARED)
        os.sync()
        relaxed = measure_stages(probes, partial(paced, speed * LOCK_LOAD), STAGES_COMPARED)[1] if paced else loaded
        profile = Profile(speed, {role: [] for role in roles})
        for (role, _), of_loaded, of_relaxed in zip(nodes, loaded, relaxed):
            profile.stages[role] += [stage for stage in of_loaded if stage.kind != "lock"]
            profile.stages[role] += [stage for stage in of_relaxed if stage.kind == "lock"]
            profile.stages[role].sort(key=lambda stage: -stage.seconds)
        return profile

    def writes(self, build: str, has_tls: bool, partitions: int, synced: bool) -> Profile:
        clients = self.bed.clients(3)
        with self._probed(build, 3) as cluster:
            target = self._start(build, cluster, has_tls)
            topic = clients.create(target, partitions, synced)
            touch(clients, target, topic, partitions)

            def write(*options: object) -> int:
                return int(produce(clients, target, topic, self.seconds, options)["throughput"]["bytes"])

            def paced(megabytes_per_second: float) -> int:
                return write("--rate", round(megabytes_per_second * 1e6 / RECORD_BYTES), "--batch-size", 1_000_000, "--linger", "1s")

            return self._profile(build, cluster, ["broker", "gateway"], partitions, partial(write, *PRODUCERS), paced)

    @contextlib.contextmanager
    def _bucket(self, has_tls: bool) -> Iterator[str]:
        """Runs an S3 server, and yields its URL."""
        [tls_port] = free_ports(1)
        https = (tls_port, self.authority.issue("s3")) if has_tls else None
        with self.bed.folder("s3") as folder, s3.seaweedfs(folder, 1024, https=https) as port:
            create = f"from harness import s3; s3.client('s3', {port}).create_bucket(Bucket=s3.BUCKET)"
            subprocess.run([s3.VENV / "bin/python", "-c", create], env=s3.environment(), check=True)
            yield f"https://127.0.0.1:{tls_port}" if has_tls else f"http://127.0.0.1:{port}"

    def uploads(self, build: str, has_tls: bool) -> Profile:
        clients = self.bed.clients(1)
        with self._bucket(has_tls) as url, self._probed(build, 1) as cluster:
            cluster.access_key = s3.KEYS[0]
            cluster.variables["SSL_CERT_FILE"] = str(self.authority.certificate)
            cluster.settings |= {
                "strom.object.store.url": f"s3://{s3.BUCKET}", "strom.object.store.options": f"aws_region=us-east-1,aws_endpoint={url}",
                "remote.log.storage.system.enable": "true", "remote.log.manager.task.interval.ms": 200,
            }
            target = self._start(build, cluster, has_tls)
            target.cached.append(f"segment.bytes={SEGMENT_BYTES}")
            topic = clients.create(target, UPLOAD_PARTITIONS)
            # With two segments for each partition, some are complete. The rest depends on the speed of the machine.
            written = 0
            while written < 2 * UPLOAD_PARTITIONS * SEGMENT_BYTES:
                written += produce(clients, target, topic, max(1, self.seconds // 2), PRODUCERS)["throughput"]["bytes"]

            def upload() -> int:
                clients.strom(target, "config", "alter", "--topic", topic, "--set", "remote.storage.enable=true")
                metric = partial(cluster.metric, cluster.brokers[0])
                active_bytes_max = UPLOAD_PARTITIONS * SEGMENT_BYTES
                Wait(300, every=0.25)("the uploads", lambda: metric(COPIED) >= written - active_bytes_max and not metric(COPY_LAG))
                return metric(COPIED)

            return self._profile(build, cluster, ["broker"], UPLOAD_PARTITIONS, upload)


def run(bed: Testbed, options: argparse.Namespace) -> None:
    print(METHOD)
    ceilings = Ceilings(bed, options.seconds)
    cases: dict[str, Callable[[str], Profile]] = {}
    for load, protocol in itertools.product(options.loads, options.protocols):
        if load == "uploads":
            cases[f"uploads, {protocol}"] = partial(ceilings.uploads, has_tls=protocol == "tls")
            continue
        for partitions in options.partitions:
            case = partial(ceilings.writes, has_tls=protocol == "tls", partitions=partitions, synced=load == "synced")
            cases[f"{load}, {protocol}, {partitions:,} partitions"] = case
    for title, measure in cases.items():
        profiles = {build: measure(build) for build in bed.builds}
        print_comparison(title, {build: profile.summary() for build, profile in profiles.items()})
        rows = ([build, *row] for build, profile in profiles.items() for row in profile.rows())
        print_rows(["build", "role", "stage", "name", "s/GB", "calculated ceiling, GB/s"], rows)
