"""Crashes and restarts under load. Each scenario returns measurements, and raises ScenarioFailed if a check fails."""

import collections
import os
import random
import signal
import threading
import time

from chaos import checker
from chaos.cluster import CLIENT_LOG, ROLES, Cluster, ScenarioFailed, client_logger, stop_event, wait_for
from chaos.history import History
from chaos.load import EpochBumps, Load, read_all
from chaos.old_versions import OldVersions

NODES = Cluster.nodes
# The loads before a power failure: bytes of a record, records per second of each producer, and how many are acknowledged.
# Medium records move from the write-ahead log to the segments without a sync. Large ones go to the segments directly.
# Small ones are only in the write-ahead log.
POWER_LOADS = [(10_000, 200, (400, 900)), (600_000, 20, (10, 30)), (1000, 200, (200, 900))]
# A power failure may find everything synced. Up to this many more follow, until a broker has lost data.
POWER_EXTRA_ROUNDS_MAX = 5


def check_history(context, cluster, load, history, name):
    """Reads all records and checks the history. Returns the result."""
    ends = read_all(cluster, history, load.topic, load.partitions)
    verdict = checker.check(history.events)
    faults = [f"fatal: {error}" for error in load.fatal]
    # The topic is not compacted, so there is a record at every offset.
    if sum(ends.values()) != verdict["read"]:
        faults.append(f"read {verdict['read']} records, but the end offsets are {ends}")
    if load.delivery_errors:
        faults.append(f"{len(load.delivery_errors)} delivery errors, such as {load.delivery_errors[:3]}")
    assert_no_anomalies(context, cluster, history, name, verdict, faults)
    figures = {"acked": verdict["acked"], "read": verdict["read"], "unknown": verdict["unknown"]}
    return {**figures, "longest_gap_at": load.longest_gap_at()}


def assert_no_anomalies(context, cluster, history, name, verdict, faults=()):
    """Raises ScenarioFailed and keeps the history if a checker found an anomaly, a process panicked, or `faults` is not
    empty."""
    found = [f"{what}: {count}, such as {verdict['anomalies'][what][:3]}" for what, count in verdict["counts"].items()]
    found += [*faults, *(f"panic: {line}" for line in cluster.panics()[:3])]
    if found:
        path = context.out / f"{name}-{context.seed}.history.jsonl"
        history.write(path)
        path.with_suffix(".clients.log").write_text("\n".join(CLIENT_LOG.lines))
        raise ScenarioFailed(f"{'; '.join(found)}. History: {path}")


def assert_unnoticed(load, watch):
    """Raises ScenarioFailed if clients saw an error, or a partition had too few in-sync replicas."""
    if load.errors:
        raise ScenarioFailed(f"clients got errors: {dict(load.errors)}")
    if watch.below:
        raise ScenarioFailed(f"partitions were below min.insync.replicas {len(watch.below)} times in {watch.polls} polls: {watch.below[:4]}")


class MinIsr:
    """Polls metadata and counts how often a partition was below its min.insync.replicas."""

    def __init__(self, cluster, topic, minimum=2):
        self.cluster, self.topic, self.minimum = cluster, topic, minimum
        self.below, self.polls, self.leaderless = [], 0, 0
        self._stop = stop_event()
        self._thread = threading.Thread(target=self._poll, daemon=True)
        self._thread.start()

    def _poll(self):
        while not self._stop.wait(0.1):
            try:
                parts = self.cluster.partitions(self.topic)
            except Exception:  # noqa: BLE001 a gateway is restarting
                continue
            self.polls += 1
            self.leaderless += any(p.leader < 0 for p in parts.values())
            self.below += [[n, sorted(p.isrs)] for n, p in parts.items() if len(p.isrs) < self.minimum]

    def finish(self):
        self._stop.set()
        self._thread.join(10)
        return self


def kill(context, minutes=10.0, quick=False, form=Cluster):
    """Kills and restarts each process in turn, and then random processes, under load."""
    cluster, rng, history = context.cluster(form=form), random.Random(context.seed), History()
    topic, old_topic = context.topic("kill"), context.topic("old-versions")
    for name in (topic, old_topic):
        cluster.create_topic(name)
    load = Load(cluster, history, topic, context.run_id, strategy="cooperative-sticky").start(java=not quick)
    old_versions = OldVersions(cluster, old_topic, load.partitions)
    load.wait_acked(200)
    if quick and form is Cluster:
        plan = [(role, rng.randrange(count)) for role, count in ROLES.items()]
        end = None
    else:
        plan, end = list(cluster.nodes), time.monotonic() + minutes * 60
    kills, isr_times = collections.Counter(), []
    while plan or (end and time.monotonic() < end):
        role, n = plan.pop(0) if plan else rng.choice(cluster.nodes)
        context.log(f"kill -9 {role}-{n}")
        cluster.kill(role, n)
        if cluster.replication_factor > 1:
            load.wait_acked(30, 60)
        time.sleep(rng.uniform(0, 1.0 if quick else 5.0))
        cluster.restart(role, n)
        kills[role] += 1
        taken = cluster.wait_in_sync(topic)
        if role == "broker":
            isr_times.append(round(taken, 2))
        load.wait_acked(30, 60)
    load.finish()
    answers = old_versions.finish()
    figures = check_history(context, cluster, load, history, "kill")
    return {
        **figures, "java_acked": load.java_acked, "old_version_answers": answers, "kills": dict(kills), "isr_return_s_max": max(isr_times, default=0),
        "longest_gap_s": round(load.longest_gap(), 2), "errors": dict(load.errors), "notices": dict(load.notices),
    }


def failover(context, minutes=2.0):
    """Kills one broker after another as soon as all replicas are in sync again, while producers have batches in
    flight. No producer may start a new epoch, because it could then write records again that were written but not
    acknowledged."""
    cluster, rng, history, bumps = context.cluster(), random.Random(context.seed), History(), EpochBumps()
    topic = context.topic("failover")
    cluster.create_topic(topic)
    client_logger().addHandler(bumps)
    load = Load(cluster, history, topic, context.run_id, rate=300, consumers=0, more={"debug": "eos"}).start(java=True)
    load.wait_acked(200)
    end, kills = time.monotonic() + minutes * 60, 0
    while time.monotonic() < end:
        broker = rng.randrange(ROLES["broker"])
        cluster.kill("broker", broker)
        kills += 1
        load.wait_acked(30, 60)
        time.sleep(rng.uniform(0, 1.0))
        cluster.restart("broker", broker)
        cluster.wait_in_sync(topic)
        load.wait_acked(30, 60)
    load.finish()
    client_logger().removeHandler(bumps)
    figures = check_history(context, cluster, load, history, "failover")
    if bumps.reasons:
        raise ScenarioFailed(f"producers increased their epoch {len(bumps.reasons)} times: {bumps.reasons[:2]}")
    return {**figures, "java_acked": load.java_acked, "kills": kills, "epoch_bumps": 0, "longest_gap_s": round(load.longest_gap(), 2)}


def rolling(context, quick=False):
    """Stops and restarts all eight processes gracefully, one after another, under load. Clients must not get errors."""
    del quick
    cluster, history = context.cluster(), History()
    topic = context.topic("rolling")
    cluster.create_topic(topic)
    load = Load(cluster, history, topic, context.run_id).start()
    load.wait_acked(200)
    time.sleep(3)  # wait until the group has formed
    watch = MinIsr(cluster, topic)
    stops, started = {}, time.monotonic()
    for role, n in NODES:
        context.log(f"SIGTERM and restart {role}-{n}")
        at = time.monotonic()
        cluster.stop(role, n)
        stops[f"{role}-{n}"] = round(time.monotonic() - at, 2)
        cluster.restart(role, n)
        cluster.wait_in_sync(topic)
        load.wait_acked(30)
    taken = time.monotonic() - started
    load.finish()
    watch.finish()
    figures = check_history(context, cluster, load, history, "rolling")
    assert_unnoticed(load, watch)
    latencies = sorted(load.latencies)
    return {
        **figures, "seconds": round(taken, 1), "stop_s_max": max(stops.values()), "metadata_polls": watch.polls,
        "leaderless_polls": watch.leaderless, "longest_gap_s": round(load.longest_gap(), 3),
        "ack_ms_p50": round(1000 * latencies[len(latencies) // 2], 1),
        "ack_ms_p99": round(1000 * latencies[len(latencies) * 99 // 100], 1),
        "ack_ms_max": round(1000 * latencies[-1], 1), "notices": dict(load.notices),
    }


def power(context, rounds=10, quick=False):
    """Kills all processes at once, removes or corrupts unsynced data, and restarts them."""
    from chaos import power_cut

    rounds = 1 if quick else rounds
    cluster, rng, history = context.cluster(wrapper=power_cut.wrapper), random.Random(context.seed), History()
    topic = context.topic("power")
    cluster.create_topic(topic)
    cut = collections.Counter()
    for number in range(rounds + POWER_EXTRA_ROUNDS_MAX):
        size, rate, records = POWER_LOADS[number % len(POWER_LOADS)]
        load = Load(cluster, history, topic, f"{context.run_id}{number}", rate=rate, consumers=0, size=size,
                    more={"compression.type": "none"}).start()
        load.wait_acked(rng.randrange(*records), 120)
        for pid in cluster.pids().values():
            os.kill(pid, signal.SIGKILL)
        load.stopping.set()
        for role, n in NODES:
            cluster.script("kill", role, n)
        done = power_cut.cut(cluster, rng)
        cut.update(done)
        context.log(f"round {number + 1}: {load.acked} acked; {done}")
        at = time.monotonic()
        cluster.up()
        wait_for("all partitions have leaders", lambda: all(p.leader >= 0 for p in cluster.partitions(topic).values()), 60)
        context.log(f"round {number + 1}: all partitions have leaders after {time.monotonic() - at:.1f} s")
        load.finish()
        cluster.wait_in_sync(topic)
        figures = check_history(context, cluster, load, history, "power")
        history.events = [e for e in history.events if e["proc"] != "final"]
        if number + 1 >= rounds and cut["broker_cut_bytes"]:
            return {**figures, "rounds": number + 1, "cuts": dict(cut), "acked_lost": 0}
    raise ScenarioFailed("no broker has lost unsynced data, so the scenario has only tested kills")
