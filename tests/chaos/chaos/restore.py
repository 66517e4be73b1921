"""Restores a cluster to random moments of a run with transactions and kills, and checks what it contains."""

import datetime
import json
import pathlib
import random
import shutil
import subprocess
import tempfile
import time
from typing import Any

from target import Target

from chaos import restore_checker
from chaos.cluster import ROLES, Cluster, ScenarioFailed, wait_for
from chaos.history import History
from chaos.scenarios import assert_no_anomalies
from chaos.transactions import PARTITIONS, finish, kill_in_turn, wait_no_open_transactions
from chaos.txn_checker import COMMITTED, UNCOMMITTED
from chaos.txn_load import TransactionalLoad

INTERVAL_MS = 1000


def restore(context: Any, minutes: float, moments: int) -> dict[str, Any]:
    store = pathlib.Path(tempfile.mkdtemp(prefix="strom-chaos-objects-"))
    try:
        return restore_from(context, store, minutes, moments)
    finally:
        shutil.rmtree(store, ignore_errors=True)


def restore_from(context: Any, store: pathlib.Path, minutes: float, moments: int) -> dict[str, Any]:
    settings = [f"strom.object.store.url=file://{store}", "strom.backup.enable=true", f"strom.backup.interval.ms={INTERVAL_MS}"]
    cluster, history, rng = context.cluster(settings), History(), random.Random(context.seed)
    source, sink = context.topic("source"), context.topic("sink")
    for topic in (source, sink):
        cluster.create_topic(topic, PARTITIONS)
    load = TransactionalLoad(cluster, history, context.run_id, source, sink, PARTITIONS)
    try:
        load.wait_committed(20, 90)
        began_ms = time.time_ns() // 1_000_000
        figures = kill_in_turn(context, cluster, load, minutes)
        finish(cluster, load)
    finally:
        load.close()
    original = read_logs(cluster, [source, sink])
    backup = Backup(cluster, store)
    backup.wait_for_point(cluster, context.topic("changes"))
    cluster.down()
    verdicts = []
    for moment in backup.moments(rng, moments, began_ms):
        time_ms, is_incomplete = backup.verify(moment)
        context.log(f"restoring {datetime.datetime.fromtimestamp(time_ms / 1000).time()}")
        permission = ["strom.restore.allow.missing=true"] if is_incomplete else []
        restored = context.cluster([f"strom.restore.from={backup.address}", f"strom.restore.time={moment}", *permission])
        disturb(context, restored, rng)
        verdict = check(restored, history, original, time_ms, load)
        assert_no_anomalies(context, restored, history, "restore", verdict)
        verdicts.append(verdict)
        restored.destroy()
    return figures | {"restored": len(verdicts), "read_min": min(v["read"] for v in verdicts), "read_max": max(v["read"] for v in verdicts)}


class Backup:
    """The backup of a cluster, as `strom backup` shows it."""

    def __init__(self, cluster: Cluster, store: pathlib.Path) -> None:
        self.binary, self.address = cluster.binary, f"file://{store}"
        self.address += f"/{self.show('list')['cluster_id']}"

    def show(self, *arguments: str) -> dict[str, Any]:
        command = [str(self.binary), "backup", *arguments, "--from", self.address, "-o", "json"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
        if done.returncode:
            raise ScenarioFailed(f"{' '.join(command)}: {done.stdout[-1000:]} {done.stderr[-600:]}")
        return json.loads(done.stdout)

    def wait_for_point(self, cluster: Cluster, topic: str) -> None:
        """Waits for a restore point that has everything so far. A cluster without changes writes none, so this writes a
        record to its own topic."""
        now = time.time() * 1000
        cluster.create_topic(topic, 1)
        Target(cluster.bootstrap, "changes").send_ok(topic, ["x"])
        wait_for("a new restore point", lambda: milliseconds(self.show("list")["last"]) > now, 90)

    def moments(self, rng: random.Random, count: int, first: int) -> list[str]:
        """Random times since `first` that can be restored, and the newest one."""
        times = self.show("list")
        first, last = max(first, milliseconds(times["first"])), milliseconds(times["last"])
        gaps = [(milliseconds(gap["from"]), milliseconds(gap["until"])) for gap in times["gaps"]]
        found = [times["last"]]
        while len(found) < count:
            moment = rng.randint(first, last)
            if not any(begin <= moment < end for begin, end in gaps):
                found.append(datetime.datetime.fromtimestamp(moment / 1000, datetime.UTC).isoformat(timespec="milliseconds"))
        return found

    def verify(self, moment: str) -> tuple[int, bool]:
        """Checks all records of the restore point that holds at this time. Returns the time of the restore point, and
        whether partitions had no leader."""
        verified = self.show("verify", "--full", "--time", moment)
        return milliseconds(verified["time"]), verified.get("needs_allow_missing", False)


def milliseconds(text: str) -> int:
    return round(datetime.datetime.fromisoformat(text).timestamp() * 1000)


def disturb(context: Any, restored: Cluster, rng: random.Random) -> None:
    """Kills a broker while it restores, in half of the runs."""
    if rng.random() < 0.5:
        n = rng.randrange(ROLES["broker"])
        context.log(f"kill -9 broker-{n} during the restore")
        restored.kill("broker", n)
        restored.restart("broker", n)


def check(restored: Cluster, history: History, original: restore_checker.Logs, time_ms: int, load: TransactionalLoad) -> dict[str, Any]:
    topics = [load.source, load.sink]
    existing = wait_for("the topics of the backup", lambda: restored.admin.list_topics(timeout=5).topics, 120)
    if not set(topics) <= existing.keys():
        return {"counts": {}, "anomalies": {}, "read": 0}  # the moment is before their creation
    for topic in topics:
        restored.wait_in_sync(topic, 180)
    for topic in (*topics, "__consumer_offsets"):
        if topic in existing:
            wait_no_open_transactions(restored, topic, 120)
    known = restored.committed(load.group, load.source, PARTITIONS)
    offsets = {partition: known.get(partition, 0) for partition in range(PARTITIONS)}
    logs = read_logs(restored, topics)
    return restore_checker.check(history.events, time_ms, original, logs, offsets, load.source, load.sink)


def read_logs(cluster: Cluster, topics: list[str]) -> restore_checker.Logs:
    target, logs = Target(cluster.bootstrap, "final"), {}
    for isolation in (COMMITTED, UNCOMMITTED):
        logs[isolation] = {f"{topic}-{partition}": {} for topic in topics for partition in range(PARTITIONS)}
        for topic in topics:
            for message in target.read_to_end(topic, PARTITIONS, isolation):
                logs[isolation][f"{topic}-{message.partition()}"][message.offset()] = message.value().decode()
    return logs
