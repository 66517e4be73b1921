"""Cases that check the goals for backups, with 30 ms added to each request that is measured."""

import concurrent.futures
import contextlib
import os
import shutil
import subprocess
import tempfile
import time

from distant_store import relay
from testbed import BACKUPS, Running, Testbed, show, wait_for
from transfers import RESTORED, SEGMENTS, TIERED, TIERED_STORAGE, wait_for_uploads

from bench.servers.throughput import RECORD_BYTES
from harness import s3

EACH_SECOND = "strom.backup.interval.ms=1000"
LARGE_PARTITIONS = 100
REQUESTS_AT_ONCE = 16
INTERVAL_MS = 10_000


def objects(bed: Testbed, prefix: str) -> list[str]:
    pages = bed.bucket.get_paginator("list_objects_v2").paginate(Bucket=s3.BUCKET, Prefix=f"{prefix}/")
    return [name for name in pages.search("Contents[].Key") if name]


def wait_for_point(bed: Testbed, running: Running, prefix: str) -> None:
    """Waits for a restore point that has all records so far."""
    written_ms = time.time() * 1000
    # A cluster without changes writes no restore points.
    running.create(partitions=1)

    def times() -> list[int]:
        return [int(name.rsplit("/", 1)[1].split("-")[0]) for name in objects(bed, prefix) if "/points/" in name]

    wait_for("a restore point", lambda: max(times(), default=0) > written_ms)


def restore_seconds(bed: Testbed, prefix: str, port: int) -> float:
    """From the start of the process until all partitions have a leader. All records go to the disk."""
    os.sync()
    begun = time.monotonic()
    with bed.node(*bed.store(prefix, port), f"strom.restore.from=s3://{s3.BUCKET}/{prefix}") as running:
        wait_for("the restore", lambda: running.metrics(RESTORED) != [0] and running.is_healthy())
        return time.monotonic() - begun


def download_seconds(bed: Testbed, names: list[str], port: int) -> float:
    """Writes each object to a file, and syncs it."""
    bucket = s3.client("s3", port)
    with contextlib.closing(bucket), tempfile.TemporaryDirectory(dir=bed.directory) as directory:

        def download(name: str) -> None:
            with tempfile.NamedTemporaryFile(dir=directory, delete=False) as file:
                shutil.copyfileobj(bucket.get_object(Bucket=s3.BUCKET, Key=name)["Body"], file, 1 << 20)
                file.flush()
                os.fsync(file.fileno())

        os.sync()
        begun = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(REQUESTS_AT_ONCE) as pool:
            list(pool.map(download, names))
        return time.monotonic() - begun


def measure_large_restore(bed: Testbed, megabytes: int) -> None:
    """Backups begin after the upload of all segments, so that each record is in one object."""
    with bed.node(*bed.store("large"), *TIERED_STORAGE) as running:
        running.produce(running.create(SEGMENTS, TIERED, partitions=LARGE_PARTITIONS), megabytes)
        wait_for_uploads(running)
        running.strom("config", "alter", "--broker-defaults", "--set", BACKUPS)
        wait_for("a restore point", lambda: bed.restore_points("large"))
    with relay(bed.port) as port:
        download, restore = download_seconds(bed, objects(bed, "large"), port), restore_seconds(bed, "large", port)
    label = f"{megabytes / 1000:g} GB in {LARGE_PARTITIONS} partitions: download, s / restore, s / ratio (goal: at least 0.5)"
    show(label, download, restore, download / restore)


def measure_wide_restore(bed: Testbed, partitions: int, points: int) -> None:
    """Each partition gets about two records before each restore point."""
    with bed.node(*bed.store("wide"), BACKUPS, EACH_SECOND) as running:
        topic = running.create(partitions=partitions)
        wait_for("a healthy cluster", running.is_healthy)
        produce = [bed.strom, "produce", topic, "--key-separator", ":", "-b", running.target.bootstrap]
        for point in range(points):
            records = "".join(f"{point}-{key}:{'v' * 100}\n" for key in range(2 * partitions))
            subprocess.run(produce, input=records, text=True, capture_output=True, check=True)
            wait_for_point(bed, running, "wide")
    with relay(bed.port) as port:
        show(f"Restore {partitions:,} active partitions after {points} restore points, s (goal: 300)", restore_seconds(bed, "wide", port))


def measure_amplification(bed: Testbed, megabytes: int) -> None:
    """Small segments, so that nearly all records are uploaded for the second time before the end."""
    uploaded: list[int] = []
    with relay(bed.port, uploaded.append) as port, bed.node(*bed.store("twice", port), *TIERED_STORAGE, BACKUPS, EACH_SECOND) as running:
        topic = running.create(f"segment.bytes={4 << 20}")
        rate = 10_000_000 // RECORD_BYTES
        load = ["--rate", str(rate), "--records", str(megabytes * 1_000_000 // RECORD_BYTES), "--record-size", str(RECORD_BYTES)]
        running.strom("bench", "produce", "--topic", topic, *load)
        wait_for_point(bed, running, "twice")
        wait_for_uploads(running)
    show("Bytes uploaded per byte produced (goal: at most 2.2)", sum(uploaded) / 1e6 / megabytes)


def measure_list(bed: Testbed, points: int) -> None:
    """The command reads only the newest restore point, so the older ones are empty objects."""
    with bed.node(*bed.store("list"), BACKUPS, EACH_SECOND) as running:
        wait_for_point(bed, running, "list")
    folder, oldest = min(name for name in objects(bed, "list") if "/points/" in name).rsplit("/", 1)
    oldest_ms = int(oldest.split("-")[0])
    times = [oldest_ms - age * INTERVAL_MS for age in range(1, points)]
    names = [f"{folder}/{time_ms:015}-{time_ms - INTERVAL_MS:015}-{0:020}" for time_ms in times]
    with concurrent.futures.ThreadPoolExecutor(REQUESTS_AT_ONCE) as pool:
        list(pool.map(lambda name: bed.bucket.put_object(Bucket=s3.BUCKET, Key=name, Body=b""), names))
    with relay(bed.port) as port:
        options = ["--option", "aws_region=us-east-1", "--option", f"aws_endpoint=http://127.0.0.1:{port}"]
        begun = time.monotonic()
        subprocess.run([bed.strom, "backup", "list", "--from", f"s3://{s3.BUCKET}/list", *options], capture_output=True, check=True)
        show(f"`strom backup list` with {points:,} restore points, s (goal: 2)", time.monotonic() - begun)
