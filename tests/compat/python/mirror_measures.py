"""Measures mirrors of a real Kafka cluster. Each figure is printed with a baseline from the same run. A scenario fails
only if records are wrong or missing, and never because of a figure.

  mirror_measures.py --form standalone|cluster|cluster3 [--dir DIR] [--only SCENARIO,...]
"""

import os
import pathlib
import time
from concurrent.futures import ThreadPoolExecutor

from checks import equal
from confluent_kafka import Producer
from migration import SECONDS, create_topics, main, open_transaction
from mirror_degraded import BACKLOG_BYTE_RATE, BACKLOG_MB, DIRECT, ORDERS, copy_a_backlog, set_quota, verify
from mirror_scenario import scenario

from harness import wire

ROUND_TRIPS_MS = (2, 50)
IDLE_TOPICS, IDLE_PARTITIONS = 10, 1000


def note(text):
    print(f"  note  {text}", flush=True)


def measure_waits(run, limit):
    _, before, during = copy_a_backlog(run)
    note(f"longest wait of a forwarded write: {during:.2f} s while {BACKLOG_MB} MB are copied with {limit}, {before:.2f} s before")


@scenario()
def waits_beside_a_throttle(run):
    limit = f"mirror.replication.throttled.rate={BACKLOG_BYTE_RATE}"
    run.strom("config", "alter", "--broker-defaults", "--set", limit)
    measure_waits(run, limit)


@scenario()
def waits_beside_a_quota(run):
    set_quota(run, "consumer_byte_rate", BACKLOG_BYTE_RATE)
    measure_waits(run, f"consumer_byte_rate={BACKLOG_BYTE_RATE}")


def batches_per_second(bootstrap, topic, seconds=5):
    """With one record in each batch, librdkafka has five batches in flight, like Kafka's Java client."""
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.num.messages": 1, "linger.ms": 0})
    value, errors = os.urandom(16_000), []
    producer.produce(topic, value)
    producer.flush(SECONDS)
    began, sent = time.monotonic(), 0
    while time.monotonic() < began + seconds:
        if sent - len(errors) < 20:
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error))
            sent += 1
        else:
            producer.poll(0.1)
    producer.flush(SECONDS)
    equal(errors.count(None), sent, "acknowledged batches")
    return sent / (time.monotonic() - began)


@scenario(round_trip_ms=ROUND_TRIPS_MS[0])
def forwarded_batches(run):
    proxy = run.source.proxy
    create_topics(run.source.bootstrap, {ORDERS: (1, {}), DIRECT: (1, {})})
    run.create_mirror([ORDERS], "--forward-writes", "--topics", ORDERS)
    # Kafka is slow until its code is compiled.
    batches_per_second(run.source.bootstrap, DIRECT)
    for proxy.round_trip_ms in ROUND_TRIPS_MS:
        direct, forwarded = batches_per_second(proxy.bootstrap, DIRECT), batches_per_second(run.target.bootstrap, ORDERS)
        note(
            f"idempotent batches of 16 KB per second at {proxy.round_trip_ms} ms: "
            f"{forwarded:.0f} forwarded, {direct:.0f} directly, ratio {forwarded / direct:.2f}"
        )
    run.same_records([(ORDERS, 0)])


def commit_transactions(bootstrap, name, seconds):
    """Commits ten transactions per second, or as many as it can. Returns their number."""
    producer = open_transaction(bootstrap, name, ORDERS, [])
    began, count = time.monotonic(), 0
    while time.monotonic() < began + seconds:
        producer.produce(ORDERS, f"{name} {count}")
        producer.commit_transaction(SECONDS)
        producer.begin_transaction()
        count += 1
        time.sleep(max(0, began + count / 10 - time.monotonic()))
    return count


def reverse_lag(run):
    with wire.Connection(run.target.bootstrap) as here, wire.Connection(run.source.bootstrap) as there:
        copied = wire.end_offset(there, ORDERS)
        return wire.end_offset(here, ORDERS) - copied


@scenario(round_trip_ms=ROUND_TRIPS_MS[0])
def transactions_copied_back(run):
    proxy, seconds, producers = run.source.proxy, 16, 4
    create_topics(run.source.bootstrap, {ORDERS: (1, {})})
    run.create_mirror([ORDERS], "--forward-writes")
    run.switch("promote", [ORDERS])
    for proxy.round_trip_ms in ROUND_TRIPS_MS:
        with ThreadPoolExecutor(producers) as pool:
            counts = [pool.submit(commit_transactions, run.target.bootstrap, f"p{n}", seconds) for n in range(producers)]
            lags = []
            for _ in range(seconds // 2):
                time.sleep(2)
                lags.append(reverse_lag(run))
        rate = sum(count.result() for count in counts) / seconds
        note(f"lag of the reverse copy in offsets, every 2 s, with {rate:.0f} transactions per second at {proxy.round_trip_ms} ms: {lags}")
        run.wait_for_topics([ORDERS], state="PROMOTED", lag_records=0)
    run.switch("revert", [ORDERS])
    run.same_records([(ORDERS, 0)])


def cpu_percent(server, seconds=15):
    """Returns the CPU time of all processes of Strom, in percent of a core."""

    def used():
        stats = [pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in server.pids().values()]
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")

    before = used()
    time.sleep(seconds)
    return 100 * (used() - before) / seconds


@scenario(java_options=["-Xmx1g"], log_index_size_max_bytes=4096)
def idle_partitions(run):
    create_topics(run.source.bootstrap, {ORDERS: (1, {})})
    run.create_mirror([ORDERS], "--forward-writes")
    clients = run.clients({ORDERS: 1}, {}, 50)
    clients.start_producers(run.target)
    alone = cpu_percent(run.target)
    clients.stop_producers()
    for topic in (f"idle-{n}" for n in range(IDLE_TOPICS)):
        create_topics(run.source.bootstrap, {topic: (IDLE_PARTITIONS, {})})
        run.wait_for_topics([topic], state="MIRRORING", lag_records=0)
    clients.start_producers(run.target)
    # The first period includes the remaining work for the new partitions.
    _, beside = cpu_percent(run.target), cpu_percent(run.target)
    note(
        f"CPU time for 50 forwarded writes per second: {beside:.1f} % of a core beside {IDLE_TOPICS * IDLE_PARTITIONS} "
        f"idle mirrored partitions, {alone:.1f} % without them, ratio {beside / alone:.1f}"
    )
    verify(run, clients)


if __name__ == "__main__":
    main(__doc__, waits_beside_a_throttle, waits_beside_a_quota, forwarded_batches, transactions_copied_back, idle_partitions)
