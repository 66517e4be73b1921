"""A backup as `strom backup` shows it, and the comparison of restored topics with the ledger."""

import dataclasses
import datetime
import functools
import json
import random
import subprocess
import time
from collections.abc import Iterable
from typing import Any

from chaos.cluster import ScenarioFailed, wait_for
from chaos.everything.client import FAILURES, UNKNOWN_TOPIC, Log, Refused
from chaos.everything.features import knows_key
from chaos.everything.ledger import Topic
from chaos.everything.log_checker import Anomaly, PartitionLog, check_logs
from chaos.everything.nodes import DEADLINE_S, Nodes
from chaos.everything.run import BUCKET, Run
from chaos.restore import milliseconds
from chaos.s3_server import OBSERVER
from harness.nodes import environment

HOUR_MS, DAY_MS = 3_600_000, 86_400_000
# A restored topic stays as it is while it is read.
UNCHANGING = {"min.compaction.lag.ms": str(30 * DAY_MS)}
ALLOW_OUTDATED = "strom.restore.allow.outdated"
# A restore point reads the previous one at most this long after its own moment.
STORING_S_MAX = 10
# How long to wait for a restore that may never end.
DOUBTFUL_RESTORE_S = 5


class CommandFailed(Exception):
    """`strom` has printed no result."""


def strom(run: Run, *arguments: str) -> dict[str, Any]:
    command = [str(run.nodes.binary), *arguments, "-o", "json"]
    done = subprocess.run(
        command, env=environment(OBSERVER), stdin=subprocess.DEVNULL, capture_output=True, text=True,
        timeout=2 * DEADLINE_S, check=False,
    )
    # A command that changes something prints a list with an outcome for each item.
    if done.returncode == 0 and done.stdout.startswith("["):
        return {"outcomes": json.loads(done.stdout)}
    result = json.JSONDecoder().raw_decode(done.stdout)[0] if done.stdout.startswith("{") else {}
    if not result or "error" in result:
        raise CommandFailed(f"strom {' '.join(arguments[:2])}: {' '.join((done.stderr + done.stdout).split())[-400:]}")
    return result


def rfc3339(ms: int) -> str:
    at = datetime.datetime.fromtimestamp(ms // 1000, datetime.UTC)
    return f"{at:%Y-%m-%dT%H:%M:%S}.{ms % 1000:03}Z"


@dataclasses.dataclass
class RestorePoint:
    backup: Backup
    # By the controller's clock, and by the test's.
    time: str
    moment: float
    leaderless: set[tuple[str, int]]
    damage: list[str]
    # The topics into which a mirror was copying transactions.
    torn: list[str]

    def __str__(self) -> str:
        return f"restore point {self.time} in {self.backup.url}"

    @functools.cached_property
    def backed_up_at(self) -> float:
        """The moment of an earlier restore point whose logs the outdated partitions continue. 0 if none is known."""
        backup, run = self.backup, self.backup.run
        if not self.leaderless:
            return self.moment
        folder = f"{backup.prefix}/{run.nodes.cluster_id}/restore/points/"
        names = [name.removeprefix(folder) for name in run.store.objects(backup.bucket) if name.startswith(folder)]
        times = predecessors(names, milliseconds(self.time))
        # Each step runs a command, so the steps double.
        for time_ms in [times[2**n - 1] for n in range(len(times).bit_length())] + times[-1:]:
            try:
                earlier = backup.verify(time_ms)
            except CommandFailed:  # it has just expired
                break
            # A backup begins again if its last restore point is missing.
            breaks = run.backup_changes + run.old_buckets + run.ledger.abandoned
            if any(period.start < self.moment + STORING_S_MAX and period.end > earlier.moment for period in breaks):
                break
            if milliseconds(earlier.time) == time_ms and earlier.moment < self.moment and earlier.leaderless.isdisjoint(self.leaderless):
                return earlier.moment
        return 0.0

    @property
    def has_outdated_coordinator(self) -> bool:
        return any(name == "__transaction_state" for name, _ in self.leaderless)

    def restored(self, topic: Topic, partition: int, log: Log, allows_outdated: bool = True) -> PartitionLog:
        is_outdated = (topic.name, partition) in self.leaderless
        has_outdated_coordinator = allows_outdated and self.has_outdated_coordinator
        return PartitionLog(topic, partition, log, is_outdated, self.backed_up_at if is_outdated else 0.0, has_outdated_coordinator)

    def is_incomplete(self, topic: Topic) -> bool:
        return topic.name in self.torn or any(name == topic.name for name, _ in self.leaderless)


def predecessors(names: Iterable[str], time_ms: int) -> list[int]:
    """The times of the restore points that this one continues, the newest first. The bucket also has those that the cluster has
    given up. Each name is TIME-PREVIOUS_UNTIL-INDEX."""
    points = sorted(([int(field) for field in name.split("-")] for name in names), key=lambda point: -point[2])
    times, until = [], None
    for at, previous_until, _ in points:
        if at == time_ms if until is None else at <= until:
            # Where a clock has jumped, the names prove nothing.
            if not 0 <= time_ms - at < HOUR_MS:
                break
            times.append(at)
            if previous_until >= at:
                break
            until = previous_until
    return times[1:]


class Backup:
    def __init__(self, run: Run, bucket: str = BUCKET, prefix: str | None = None, of: Nodes | None = None) -> None:
        self.run, self.bucket, self.prefix = run, bucket, prefix or run.prefixes[-1]
        self.url = f"s3://{bucket}/{self.prefix}"
        self.address = f"{self.url}/{(of or run.nodes).cluster_id}"

    def _show(self, *arguments: str) -> dict[str, Any]:
        options = str(self.run.nodes.settings["strom.object.store.options"]).split(",")
        return strom(self.run, "backup", *arguments, "--from", self.address, *(f"--option={option}" for option in options))

    def offered(self) -> list[range]:
        """The times in milliseconds that `strom backup list` offers."""
        times = self._show("list")
        gaps = [milliseconds(gap[edge]) for gap in times["gaps"] for edge in ("from", "until")]
        edges = [milliseconds(times["first"]), *gaps, milliseconds(times["last"]) + 1]
        return [range(start, end) for start, end in zip(edges[::2], edges[1::2]) if start < end]

    def verify(self, time_ms: int | None = None, full: bool = False) -> RestorePoint:
        """Checks the restore point that holds at this time, or the one that Strom chooses."""
        result = self._show("verify", *["--full"] * full, *(["--time", rfc3339(time_ms)] if time_ms else []))
        problems = result["problems"]
        return RestorePoint(
            self, result["time"], self.run.ledger.true_time(milliseconds(result["time"]) / 1000),
            {(each["topic"], each["partition"]) for each in problems if not each["is_damage"]},
            [f"{each['topic']}-{each['partition']}: {each['problem']}" for each in problems if each["is_damage"]],
            result.get("torn_topics", []),
        )

    def first_point(self, time_ms: int) -> RestorePoint | None:
        """The restore point for this time, or the next one if the time is in a gap. None if there is none yet."""
        later = [times for times in self.offered() if times.stop > time_ms]
        try:
            return self.verify(max(later[0].start, time_ms)) if later else None
        except CommandFailed:  # it has just expired
            return None

    def wait_for_point(self, after: float, is_complete: bool = False) -> RestorePoint:
        def new_point() -> RestorePoint | None:
            time.sleep(0.5)
            point = self.verify()
            if is_complete and point.leaderless:
                raise RuntimeError(f"{point} has outdated partitions: {point.leaderless}")
            return point if point.moment > after else None

        return wait_for(f"a new restore point in {self.url}", new_point, DEADLINE_S, every=0.5)


def allow_outdated(run: Run) -> str:
    """The key that allows partitions without their last records. The key of older releases also allows missing objects."""
    return ALLOW_OUTDATED if knows_key(run.nodes.binary, ALLOW_OUTDATED) else "strom.restore.allow.missing"


def random_time(offered: list[range], rng: random.Random) -> int:
    """Periods count as at most a minute, because a clock that jumps can make one hours long."""
    periods = [period[:60_000] for period in offered]
    return rng.choice(rng.choices(periods, list(map(len, periods)))[0])


def wait_until_stable(nodes: Nodes, partitions: list[tuple[str, int]], seconds: float = DEADLINE_S) -> None:
    """Waits until no transaction is open in these partitions."""
    left = set(partitions)

    def is_stable() -> bool:
        for key in sorted(left):
            end, stable = nodes.client.offset(*key), nodes.client.offset(*key, is_stable=True)
            if stable < end:
                raise RuntimeError(f"{key[0]}-{key[1]} ends at {end}, but its last stable offset is {stable}")
            left.remove(key)
        return True

    wait_for("no transaction is open", is_stable, seconds, every=0.25)


def delete_topic(run: Run, nodes: Nodes, name: str) -> None:
    """Returns when the topic is gone. With backups, that takes until the next restore point."""

    def delete() -> None:
        try:
            nodes.client.delete_topic(name)
        except Refused as refusal:
            if refusal.code != UNKNOWN_TOPIC:
                raise

    run.retry(f"delete {name}", delete)


class TopicRestore:
    """Restores `topic` as `name`, and compares the copy with the ledger. Each restore returns whether it has passed."""

    def __init__(self, run: Run, nodes: Nodes, topic: Topic, name: str) -> None:
        self.run, self.nodes, self.topic, self.name = run, nodes, topic, name
        self.began = time.time()
        self.allows_outdated = False

    def from_point(self, point: RestorePoint) -> bool:
        """If only a coordinator is outdated, the restore either is exact or waits for the permission to abort an open
        transaction. With that permission, it must end."""
        self.allows_outdated |= point.is_incomplete(self.topic)
        config = {"strom.restore.topic": f"{self.topic.name}@{point.time}", **UNCHANGING}
        if self.allows_outdated:
            config[allow_outdated(self.run)] = "true"
        try:
            self.nodes.client.create_topic(self.name, -1, -1, config)
        except FAILURES as failure:
            self.run.log(f"cannot restore {self.topic.name} from {point}: {failure!r}")
            self.run.figures["topic_restores_refused"] += 1
            return False
        may_wait = point.has_outdated_coordinator and not self.allows_outdated
        anomalies = self._compare(point.moment, point, may_wait or self._has_expired(point.moment))
        if may_wait and anomalies is None and not self._is_left_behind():
            self.run.log(f"restoring {self.topic.name} again with permission, because a coordinator is outdated in {point}")
            self.delete()
            self.name, self.allows_outdated = f"{self.name}-outdated", True
            return self.from_point(point)
        self.run.report("restore", anomalies or [], f"topic from {point}: ")
        return anomalies == []

    def after_deletion(self, deleted_at: float, moment: float, origin: RestorePoint | None = None) -> bool:
        """`strom topic restore NAME` brings back what the topic had at `moment`. Faults can only delay it."""
        run, deadline = self.run, time.monotonic() + DEADLINE_S
        configs = [f"--config={key}={value}" for key, value in UNCHANGING.items()]
        while True:
            try:
                strom(run, "topic", "restore", self.name, "--no-wait", "-b", self.nodes.bootstrap, *configs)
                break
            except CommandFailed as failure:
                # A command that has failed may still have taken effect.
                if (self.name, 0) in run.retry("metadata", self.nodes.client.placements):
                    break
                if self._has_expired(deleted_at) or self._is_left_behind():
                    return False
                if time.monotonic() > deadline or not any(period.end > deleted_at - 5 for period in run.fault_periods):
                    run.violation("restore.deleted-topic", str(failure))
                    return False
                time.sleep(1)
        anomalies = self._compare(moment, origin, self._has_expired(deleted_at))
        for kind, text in anomalies or []:
            run.violation("restore.deleted-topic", f"{self.name}: {kind}: {text}")
        return anomalies == []

    def delete(self) -> float:
        """Returns the time of the request."""
        requested_at = time.time()
        delete_topic(self.run, self.nodes, self.name)
        return requested_at

    def _has_expired(self, moment: float) -> bool:
        return time.time() > moment + self.run.seconds("strom.backup.retention.ms")

    def _is_left_behind(self) -> bool:
        return any(period.end > self.began for period in self.run.backup_changes)

    def _compare(self, moment: float, origin: RestorePoint | None, may_never_end: bool) -> list[Anomaly] | None:
        """None if the restore is given up. It keeps its restore point, unless that had expired before it began."""
        run, nodes, topic = self.run, self.nodes, self.topic
        keys = [(self.name, partition) for partition in range(topic.partitions)]

        def has_leaders() -> bool:
            placements = nodes.client.placements()
            return all(key in placements and placements[key].leader >= 0 for key in keys)

        try:
            seconds = DOUBTFUL_RESTORE_S if may_never_end else DEADLINE_S
            wait_for("the topic is restored", lambda: self._is_left_behind() or has_leaders(), seconds, every=0.3)
            if not self._is_left_behind():
                wait_until_stable(nodes, keys)
                logs = run.read(nodes, self.name, topic.partitions)
                run.figures["topic_restores"] += 1
                restored = [
                    origin.restored(topic, n, log, self.allows_outdated) if origin else PartitionLog(topic, n, log)
                    for n, log in logs.items()
                ]
                return list(check_logs(run.ledger, restored, moment))
        except ScenarioFailed as failure:
            if not may_never_end and not self._is_left_behind():
                return [("stuck", str(failure))]
        run.figures["topic_restores_given_up"] += 1
        return None
