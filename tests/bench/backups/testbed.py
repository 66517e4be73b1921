"""Starts nodes and clusters that use the S3 server, and loads them."""

import contextlib
import pathlib
import shutil
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterator
from typing import Any

from bench.servers.measurement import Clients, Target
from bench.servers.throughput import LARGE, PARTITIONS, RECORD_BYTES
from harness import s3, servers
from harness.ports import ADMIN_OFFSET
from harness.waiting import Wait

BACKUPS = "strom.backup.enable=true"
wait_for = Wait(900, every=0.25)


def show(label: str, *figures: float) -> None:
    """Prints a row of the table."""
    cells = (f"{figure:,.3g}" if figure < 1000 else f"{figure:,.0f}" for figure in figures)
    print(f"| {label} | {' / '.join(cells)} |", flush=True)


class Running:
    """A node or a cluster. `admin` is the admin address of one of its brokers."""

    def __init__(self, clients: Clients, target: Target, admin: str) -> None:
        self.clients, self.target, self.admin = clients, target, admin

    def strom(self, *arguments: str) -> Any:
        return self.clients.strom(self.target, *arguments)

    def create(self, *configs: str, partitions: int = PARTITIONS) -> str:
        """Creates a topic whose records are acknowledged from the page cache, and returns its name."""
        self.target.cached = ["strom.durability=page_cache", *configs]
        return self.clients.create(self.target, partitions)

    def produce(self, topic: str, megabytes: int) -> float:
        """Writes as fast as possible. Returns MB/s."""
        amount = ["--records", str(megabytes * 1_000_000 // RECORD_BYTES), "--record-size", str(RECORD_BYTES)]
        return self.strom("bench", "produce", "--topic", topic, *amount, *LARGE)["throughput"]["mb_per_s"]

    def consume(self, topic: str, megabytes: int) -> float:
        """Reads the whole topic, which must have this size. Returns MB/s."""
        read = self.strom("bench", "consume", topic, "--no-decode")["throughput"]
        if read["records"] != megabytes * 1_000_000 // RECORD_BYTES:
            raise RuntimeError(f"{topic} has {read['records']} records instead of {megabytes} MB")
        return megabytes / read["elapsed_s"]

    def metrics(self, *names: str) -> list[float]:
        """For each name, the sum of its series."""
        with urllib.request.urlopen(f"http://{self.admin}/metrics", timeout=30) as answer:
            lines = [line for line in answer.read().decode().splitlines() if line.startswith(names)]
        return [sum(float(line.split()[-1]) for line in lines if line.startswith(name)) for name in names]

    def is_healthy(self) -> bool:
        command = [self.clients.program, "cluster", "health", "-b", self.target.bootstrap]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0


class Testbed:
    """`port` is that of the S3 server."""

    def __init__(self, strom: str, directory: pathlib.Path, port: int) -> None:
        self.strom, self.directory, self.port = strom, directory, port
        self.bucket = s3.client("s3", port)

    def store(self, prefix: str, port: int | None = None) -> list[str]:
        """The settings for a prefix of the bucket."""
        options = f"aws_region=us-east-1,aws_endpoint=http://127.0.0.1:{port or self.port}"
        return [f"strom.object.store.url=s3://{s3.BUCKET}/{prefix}", f"strom.object.store.options={options}"]

    def restore_points(self, prefix: str) -> int:
        """The number of restore points under this prefix."""
        pages = self.bucket.get_paginator("list_objects_v2")
        clusters = pages.paginate(Bucket=s3.BUCKET, Prefix=f"{prefix}/", Delimiter="/").search("CommonPrefixes[].Prefix")
        folders = [f"{cluster}restore/points/" for cluster in clusters if cluster]
        return sum(page["KeyCount"] for folder in folders for page in pages.paginate(Bucket=s3.BUCKET, Prefix=folder))

    @contextlib.contextmanager
    def node(self, *settings: str) -> Iterator[Running]:
        """Runs a single node, and deletes its data afterwards."""
        directory = tempfile.mkdtemp(dir=self.directory)
        node = servers.Standalone(self.strom, directory)
        node.settings = list(settings)
        try:
            node.start()
            yield Running(Clients(self.strom, "", 1), Target("node", node.bootstrap, [node.process.pid]), node.admin)
        finally:
            node.kill()
            shutil.rmtree(directory)

    @contextlib.contextmanager
    def cluster(self, *settings: str) -> Iterator[Running]:
        """Runs three controllers, three brokers and a gateway."""
        cluster = servers.Cluster(self.strom, tempfile.mkdtemp(dir=self.directory), 3, 3, 1)
        cluster.settings = list(settings)
        try:
            cluster.start()
            target = Target("cluster", cluster.bootstrap, list(cluster.pids().values()))
            yield Running(Clients(self.strom, "", 3), target, f"127.0.0.1:{cluster.base + ADMIN_OFFSET['broker']}")
        finally:
            # A clean stop takes long with many partitions.
            for name in cluster.pids():
                cluster.kill(name)
