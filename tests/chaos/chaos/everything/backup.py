"""A backup as `strom backup` shows it, and the comparison of restored topics with the ledger."""

import dataclasses
import datetime
import json
import random
import subprocess
import time
from typing import Any

from chaos.cluster import ScenarioFailed, wait_for
from chaos.everything.client import FAILURES, UNKNOWN_TOPIC, Refused
from chaos.everything.ledger import Topic
from chaos.everything.log_checker import Anomaly, PartitionLog, check_logs
from chaos.everything.nodes import DEADLINE_S, Nodes
from chaos.everything.run import BUCKET, Run
from chaos.restore import milliseconds
from chaos.s3_server import OBSERVER
from harness.nodes import environment


class CommandFailed(Exception):
    """`strom` has printed no result."""


def strom(run: Run, *arguments: str) -> dict[str, Any]:
    command = [str(run.nodes.binary), *arguments, "-o", "json"]
    done = subprocess.run(
        command, env=environment(OBSERVER), stdin=subprocess.DEVNULL, capture_output=True, text=True,
        timeout=2 * DEADLINE_S, check=False,
    )
    result = json.JSONDecoder().raw_decode(done.stdout)[0] if done.stdout.startswith("{") else {}
    if not result or "error" in result:
        raise CommandFailed(f"strom {' '.join(arguments[:2])}: {' '.join((done.stderr + done.stdout).split())[-400:]}")
    return result


def rfc3339(ms: int) -> str:
    at = datetime.datetime.fromtimestamp(ms // 1000, datetime.UTC)
    return f"{at:%Y-%m-%dT%H:%M:%S}.{ms % 1000:03}Z"


@dataclasses.dataclass
class RestorePoint:
    backup: "Backup"
    # By the controller's clock, and by the test's.
    time: str
    moment: float
    leaderless: set[tuple[str, int]]
    damage: list[str]

    def __str__(self) -> str:
        return f"restore point {self.time} in {self.backup.url}"


class Backup:
    def __init__(self, run: Run, bucket: str = BUCKET, prefix: str | None = None) -> None:
        self.run, self.url = run, f"s3://{bucket}/{prefix or run.prefixes[-1]}"
        self.address = f"{self.url}/{run.nodes.cluster_id}"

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
        )

    def wait_for_point(self, after: float) -> None:
        def has_point() -> bool:
            time.sleep(0.5)
            return self.verify().moment > after

        wait_for(f"a new restore point in {self.url}", has_point, DEADLINE_S, every=0.5)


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


def delete_topic(run: Run, name: str) -> None:
    """Returns when the topic is gone. With backups, that takes until the next restore point."""

    def delete() -> None:
        try:
            run.client.delete_topic(name)
        except Refused as refusal:
            if refusal.code != UNKNOWN_TOPIC:
                raise

    run.retry(f"delete {name}", delete)


def check_restored_topic(
    run: Run, topic: Topic, name: str, point: RestorePoint, began: float, moment: float | None = None
) -> list[Anomaly]:
    """Waits for the restore of `topic` as `name` in the live cluster, and compares it with the ledger at `moment`,
    or at the restore point. Gives up if the restore point expires, or if there was an upheaval since `began`."""
    keys = [(name, partition) for partition in range(topic.partitions)]

    def is_disturbed() -> bool:
        return any(period.end > began for period in run.upheavals)

    def has_expired() -> bool:
        return time.time() > point.moment + run.seconds("strom.backup.retention.ms")

    def has_leaders() -> bool:
        placements = run.client.placements()
        return all(key in placements and placements[key].leader >= 0 for key in keys)

    try:
        wait_for("the topic is restored", lambda: is_disturbed() or has_expired() or has_leaders(), DEADLINE_S, every=0.3)
        if is_disturbed() or not run.retry("metadata", has_leaders):
            run.figures["topic_restores_given_up"] += 1
            return []
        wait_until_stable(run.nodes, keys)
        logs = run.read(run.nodes, name, topic.partitions)
    except (ScenarioFailed, *FAILURES) as failure:
        return [] if is_disturbed() else [("stuck", str(failure))]
    run.figures["topic_restores"] += 1
    restored = [PartitionLog(topic, n, log, (topic.name, n) in point.leaderless) for n, log in logs.items()]
    return [] if is_disturbed() else list(check_logs(run.ledger, restored, moment or point.moment))
