"""Tests transactions while coordinators, partition leaders, gateways and clients are killed in turn."""

import collections
import itertools
import random
import time
from collections.abc import Iterator
from typing import Any

from confluent_kafka import IsolationLevel, TopicPartition
from confluent_kafka.admin import OffsetSpec
from target import Target

from chaos import txn_checker
from chaos.cluster import ROLES, Cluster, ScenarioFailed, wait_for
from chaos.history import History
from chaos.scenarios import assert_no_anomalies
from chaos.txn_load import TransactionalLoad, record_poll
from harness import wire

PARTITIONS = 6
GROUP, TRANSACTION = 0, 1  # key types of FindCoordinator


def coordinator(cluster: Cluster, kind: int, name: str) -> int:
    """Returns the number of the broker that coordinates the group or the transactional id."""

    def find() -> list[int] | None:
        with wire.Connection(cluster.bootstrap, 5) as connection:
            reply = connection.request(wire.FIND_COORDINATOR, 1, wire.string(name) + wire.i8(kind))
            _, error, _, node = reply.i32(), reply.i16(), reply.string(), reply.i32()
            return None if error else [node]

    return wait_for(f"the coordinator of {name}", find, 30)[0]


def next_kills(cluster: Cluster, load: TransactionalLoad, rng: random.Random) -> Iterator[tuple[str, str, int]]:
    """Returns (reason, role, number) of the next process to kill, determined immediately before the kill."""
    while True:
        client = rng.choice(load.clients)
        yield f"coordinates {client.name}", "broker", coordinator(cluster, TRANSACTION, client.name)
        topic, partition = rng.choice([load.source, load.sink]), rng.randrange(load.partitions)
        yield f"leads {topic}-{partition}", "broker", cluster.partitions(topic)[partition].leader
        yield "a gateway", "gateway", rng.randrange(ROLES["gateway"])
        yield f"coordinates {load.group}", "broker", coordinator(cluster, GROUP, load.group)


def transactions(context: Any, minutes: float) -> dict[str, Any]:
    cluster, history = context.cluster(), History()
    source, sink = context.topic("source"), context.topic("sink")
    for topic in (source, sink):
        cluster.create_topic(topic, PARTITIONS)
    load = TransactionalLoad(cluster, history, context.run_id, source, sink, PARTITIONS)
    try:
        load.wait_committed(20, 90)
        figures = kill_in_turn(context, cluster, load, minutes)
        finish(cluster, load)
        return check_history(context, cluster, load, history) | figures
    finally:
        load.close()


def kill_in_turn(context: Any, cluster: Cluster, load: TransactionalLoad, minutes: float) -> dict[str, Any]:
    """Kills a process of the cluster and then a client, and restarts both."""
    rng, waits, end = random.Random(context.seed), [], time.monotonic() + minutes * 60
    kills: collections.Counter[str] = collections.Counter()
    for why, role, n in next_kills(cluster, load, rng):
        context.log(f"kill -9 {role}-{n}: {why}")
        cluster.kill(role, n)
        waits.append(load.wait_committed(5))
        context.log(f"transactions continued after {waits[-1]:.1f} s; kill -9 {load.restart_one(rng)}")
        cluster.restart(role, n)
        kills[role] += 1
        for topic in (load.source, load.sink):
            cluster.wait_in_sync(topic)
        load.wait_committed(10)
        if time.monotonic() > end:
            break
    return {
        "kills": dict(kills), "client_kills": load.kills, "clients_hung": sum(client.hung for client in load.clients),
        "went_on_after_s_max": round(max(waits), 2),
    }


def finish(cluster: Cluster, load: TransactionalLoad) -> None:
    """Stops the clients once all input is transformed. No transaction may stay open."""
    load.leave_one_open()
    for client in load.writers:
        client.end()
    wait_no_open_transactions(cluster, load.source)
    messages = Target(cluster.bootstrap, "input").read_to_end(load.source, load.partitions)
    last = {message.partition(): message.offset() for message in messages}

    def transformed() -> bool:
        for client in load.transformers:
            client.check()
        done = cluster.committed(load.group, load.source, load.partitions)
        return all(done.get(partition, 0) > offset for partition, offset in last.items())

    wait_for("all input is transformed", transformed, 120)
    for client in load.transformers:
        client.end()
    for topic in (load.sink, "__consumer_offsets"):
        wait_no_open_transactions(cluster, topic)


def wait_no_open_transactions(cluster: Cluster, topic: str, seconds: float = 60) -> None:
    """Waits until the last stable offset of each partition equals its end offset."""
    hanging: dict[int, tuple[int, int]] = {}

    def stable() -> bool:
        topic_partitions = {TopicPartition(topic, partition): OffsetSpec.latest() for partition in cluster.partitions(topic)}
        levels = [IsolationLevel.READ_COMMITTED, IsolationLevel.READ_UNCOMMITTED]
        answers = [cluster.admin.list_offsets(topic_partitions, isolation_level=level) for level in levels]
        hanging.clear()
        for topic_partition in topic_partitions:
            last_stable, end = (answer[topic_partition].result(10).offset for answer in answers)
            if last_stable != end:
                hanging[topic_partition.partition] = (last_stable, end)
        return not hanging

    try:
        wait_for(f"the last stable offsets of {topic} equal the end offsets", stable, seconds, every=0.5)
    except ScenarioFailed as error:
        raise ScenarioFailed(f"{error}. {{partition: (last stable offset, end offset)}}: {hanging}") from None


def read_final(cluster: Cluster, history: History, topics: list[str], partitions: int) -> dict[str, int]:
    """Reads the topics to their ends at both isolation levels, with the proc name "final". Returns {isolation level:
    number of records}."""
    target = Target(cluster.bootstrap, "final")
    counts: collections.Counter[str] = collections.Counter()
    for isolation, topic in itertools.product((txn_checker.COMMITTED, txn_checker.UNCOMMITTED), topics):
        messages = target.read_to_end(topic, partitions, isolation)
        record_poll(history, "final", isolation, messages)
        counts[isolation] += len(messages)
    return counts


def check_history(context: Any, cluster: Cluster, load: TransactionalLoad, history: History) -> dict[str, Any]:
    """Reads all records and checks the history. Returns measurements."""
    counts = read_final(cluster, history, [load.source, load.sink], load.partitions)
    for reader in load.readers:
        wait_for(f"the continuous {reader.isolation} reader has read all records", lambda r=reader: r.read >= counts[r.isolation], 60)
        reader.stopping.set()
        reader.join(30)
    verdict = txn_checker.check(history.events, load.source, load.sink)
    assert_no_anomalies(context, cluster, history, "transactions", verdict)
    figures = {key: verdict[key] for key in ("committed", "aborted", "unknown", "read")}
    return figures | {"read_uncommitted": counts[txn_checker.UNCOMMITTED]}
