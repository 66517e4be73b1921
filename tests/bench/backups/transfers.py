"""Cases that move many records to the object store and back."""

import os
import time

from testbed import BACKUPS, Running, Testbed, show, wait_for

from harness import s3

TIERED_STORAGE = ["remote.log.storage.system.enable=true", "remote.log.manager.task.interval.ms=1000"]
# Small enough that uploads begin long before the producer ends.
SEGMENTS = f"segment.bytes={32 << 20}"
TIERED = "remote.storage.enable=true"
COPIED = "kafka_server_brokertopicmetrics_remotecopybytes"
COPY_LAG = "kafka_server_brokertopicmetrics_remotecopylagbytes"
FETCHED = "kafka_server_brokertopicmetrics_remotefetchbytes"
RESTORED = "strom_broker_restored_bytes"
SETTLE_SECONDS = 3


def wait_for_uploads(running: Running) -> None:
    """Waits until all complete segments are in the object store."""
    time.sleep(SETTLE_SECONDS)
    wait_for("the upload of all segments", lambda: running.metrics(COPY_LAG) == [0])


def measure_uploads(bed: Testbed, megabytes: int) -> None:
    """Uploads may fall behind the producer, so their rate during the same time is shown, too."""
    cases = {
        "without uploads": ([], []),
        "to a tiered topic": (bed.store("tiered") + TIERED_STORAGE, [TIERED]),
        "with backups": ([*bed.store("backups"), *TIERED_STORAGE, BACKUPS, "strom.backup.interval.ms=1000"], []),
    }
    for label, (settings, configs) in cases.items():
        os.sync()
        with bed.node(*settings) as running:
            topic = running.create(SEGMENTS, *configs)
            rate = running.produce(topic, megabytes)
            [copied] = running.metrics(f"{COPIED}_total{{")
            show(f"Produce {label}, MB/s / segments uploaded meanwhile, MB/s", rate, copied / 1e6 / (megabytes / rate))


def measure_reads(bed: Testbed, megabytes: int) -> None:
    """Reads the same topic before and after its complete segments are deleted from the disk."""
    with bed.node(*bed.store("read"), *TIERED_STORAGE, "log.retention.check.interval.ms=500") as running:
        topic = running.create(SEGMENTS, TIERED)
        running.produce(topic, megabytes)
        wait_for_uploads(running)
        os.sync()
        show("Consume from the broker, MB/s", running.consume(topic, megabytes))
        running.strom("config", "alter", "--topic", topic, "--set", "local.retention.bytes=1")
        time.sleep(SETTLE_SECONDS)
        rate = running.consume(topic, megabytes)
        [fetched] = running.metrics(f"{FETCHED}_total{{")
        show("Consume old records, MB/s / share from the object store, %", rate, fetched / 1e4 / megabytes)


def measure_restore(bed: Testbed, megabytes: int) -> None:
    """The time is from the start of the process until all partitions have a leader."""
    store = bed.store("restore")
    with bed.node(*store, *TIERED_STORAGE) as running:
        # Tiered storage uploads each record once, which is faster than with backups.
        topic = running.create(f"segment.bytes={128 << 20}", TIERED)
        running.produce(topic, megabytes)
        wait_for_uploads(running)
        running.strom("config", "alter", "--broker-defaults", "--set", BACKUPS)
        wait_for("a restore point", lambda: bed.restore_points("restore"))
    os.sync()
    begun = time.monotonic()
    # Without tiered storage, all records return to the disk.
    with bed.node(*store, f"strom.restore.from=s3://{s3.BUCKET}/restore") as running:
        wait_for("the restore", lambda: running.metrics(RESTORED) != [0] and running.is_healthy())
        seconds = time.monotonic() - begun
        show(f"Restore a cluster with {megabytes / 1000:g} GB, s / MB/s", seconds, megabytes / seconds)
        running.consume(topic, megabytes)
