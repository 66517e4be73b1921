"""Cases that show what restore points cost: the time that clients wait for them, and requests to the object store."""

import concurrent.futures
import statistics
import time

from testbed import BACKUPS, Running, Testbed, show, wait_for

from harness.s3_proxy import Proxy

RECORDS_PER_SECOND = 1000
HOLD = "strom_broker_restore_point_hold_seconds"
# Less than the interval of the restore points, so that each hold is seen alone.
SCRAPE_SECONDS = 0.7
IDLE_PARTITIONS = 100
# Leaders write their first manifests in this time.
SETTLE_SECONDS = 45


def produce(running: Running, topic: str, rate: int, seconds: int) -> dict[str, float]:
    """Returns the percentiles of the acknowledgement latency."""
    load = ["--topic", topic, "--rate", str(rate), "--records", str(rate * seconds), "--linger", "1ms"]
    return running.strom("bench", "produce", *load)["ack_latency_ms"]


def holds_ms(running: Running, topic: str, seconds: int) -> list[float]:
    """How long the high watermarks of one broker stand still under load. The buckets of the histogram are too wide, so this
    compares its sums."""
    found = []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        load = pool.submit(produce, running, topic, RECORDS_PER_SECOND, seconds)
        total, count = running.metrics(f"{HOLD}_sum", f"{HOLD}_count")
        while not load.done():
            time.sleep(SCRAPE_SECONDS)
            total_before, count_before = total, count
            total, count = running.metrics(f"{HOLD}_sum", f"{HOLD}_count")
            if count == count_before + 1:
                found.append((total - total_before) * 1000)
        load.result()
    return found


def measure_waits(bed: Testbed, partitions: int, seconds: int) -> None:
    """There is a restore point every second, which is ten times as often as by default."""
    prefix, size = f"wait-{partitions}", f"{partitions:,} partitions"
    with bed.cluster(*bed.store(prefix), "strom.backup.interval.ms=1000") as running:

        def show_latency(case: str) -> None:
            latency = produce(running, topic, RECORDS_PER_SECOND, seconds)
            label = f"{size}: acknowledgement latency {case}, p50 / p99 / maximum, ms"
            show(label, latency["p50"], latency["p99"], latency["max"])

        topic = running.create(partitions=partitions)
        wait_for("a healthy cluster", running.is_healthy)
        produce(running, topic, RECORDS_PER_SECOND, 2)  # warms up
        show_latency("without backups")
        running.strom("config", "alter", "--broker-defaults", "--set", BACKUPS)
        begun = time.monotonic()
        wait_for("the first restore point", lambda: bed.restore_points(prefix))
        show(f"{size}: time until the first restore point, s", time.monotonic() - begun)
        holds = holds_ms(running, topic, seconds)
        show(f"{size}: wait for a restore point, p50 / maximum of {len(holds)}, ms", statistics.median(holds), max(holds))
        before = bed.restore_points(prefix)
        show_latency("with backups")
        show(f"{size}: restore points in these {seconds} s", bed.restore_points(prefix) - before)


def count_requests(bed: Testbed, seconds: int) -> None:
    """Runs an idle node beside one that gets a record every second. Both have the default interval."""
    proxies = {"idle": Proxy(bed.port), "busy": Proxy(bed.port)}
    with (
        bed.node(BACKUPS, *bed.store("idle", proxies["idle"].port)) as idle,
        bed.node(BACKUPS, *bed.store("busy", proxies["busy"].port)) as busy,
    ):
        for running in (idle, busy):
            topic = running.create(partitions=IDLE_PARTITIONS)
            running.produce(topic, 10)
        time.sleep(SETTLE_SECONDS)
        for proxy in proxies.values():
            proxy.requests.clear()
        produce(busy, topic, 1, seconds)
        for name, load in (("idle", "without records"), ("busy", "with one record per second")):
            counts = [proxies[name].requests[method] for method in ("PUT", "GET", "DELETE")]
            show(f"Requests in {seconds:,} s {load}, PUT / GET and LIST / DELETE", *counts)
