"""Backups with tiny periods, and restores of topics in the live cluster."""

import itertools
import time

from chaos.everything.backup import Backup, CommandFailed, RestorePoint, check_restored_topic, delete_topic
from chaos.everything.client import FAILURES
from chaos.everything.ledger import Topic
from chaos.everything.run import Workload

DAY_MS = 86_400_000
# The restored topic stays as it is while it is read.
UNCHANGING = {"strom.backup.disable": "true", "min.compaction.lag.ms": str(30 * DAY_MS)}


class Backups(Workload):
    name, probability = "backups", 0.9

    def configure(self) -> None:
        choice = self.rng.choice
        self.run.nodes.settings |= {
            "strom.backup.enable": "true", "strom.backup.interval.ms": choice([200, 300, 500, 1200]),
            "strom.internal.backup.cleanup.interval.ms": choice([1000, 2000]),
            "strom.internal.backup.expiry.delay.ms": 4000,
            "strom.internal.backup.increments.max.bytes": choice([64 << 10, 256 << 10, 8 << 30]),
            "strom.internal.backup.copy.min.bytes": choice([4 << 10, 16 << 10, 128 << 10]),
            "strom.internal.backup.copy.interval.ms": choice([4000, 8000]),
            "strom.internal.remote.active.segment.interval.ms": choice([1000, 2000, 4000]),
            # Clocks may differ by a 24th of this time. Copies must stay usable for several attempts, which are a second apart.
            "strom.internal.backup.tombstone.retention.ms": 100 * DAY_MS if "clocks" in self.run.features else 5000,
            "strom.backup.retention.ms": choice([6000, 10_000]) if "expiry" in self.run.features else 30 * DAY_MS,
        }


class Expiry(Workload):
    """Restore points expire during the run."""

    name, needs = "expiry", ("backups",)


class TopicRestores(Workload):
    """Restores a topic beside the live one, and compares it with the ledger. Prefers the first restore points after a
    topic was changed."""

    name, needs, probability = "topic-restores", ("backups",), 0.7

    def start(self) -> None:
        if self.run.ledger.shared_topics():
            self.run.spawn(self.name, self.restore_repeatedly, self.run.calm)

    def restore_repeatedly(self) -> None:
        run, checked_changes = self.run, set()
        for number in itertools.count():
            if run.calm.wait(self.rng.uniform(0.5, 1.5)):
                return
            topics = [topic for topic in run.ledger.shared_topics() if not any(time.time() in out for out in topic.left_out)]
            changed = [topic for topic in topics if topic.reconfigured_at not in {0, *checked_changes}]
            if changed:
                # Compacted topics have the most ways to be backed up.
                topic = self.rng.choices(changed, [5 if topic.may_be_compacted else 1 for topic in changed])[0]
                checked_changes.add(topic.reconfigured_at)
                moment = topic.reconfigured_at + self.rng.uniform(1.1, 2.2) * run.seconds("strom.backup.interval.ms")
                self.restore(f"restored-{number}", topic, moment)
            elif topics:
                self.restore(f"restored-{number}", self.rng.choice(topics), time.time() - self.rng.uniform(0, 3))

    def first_point(self, time_ms: int) -> RestorePoint | None:
        """The restore point for this time, or the next one if the time is in a gap."""
        for _ in range(8):
            if later := [times for times in Backup(self.run).offered() if times.stop > time_ms]:
                return Backup(self.run).verify(max(later[0].start, time_ms))
            if self.run.calm.wait(0.7):
                break
        return None

    def restore(self, name: str, topic: Topic, moment: float) -> None:
        run, began = self.run, time.time()
        try:
            point = self.first_point(int(moment * 1000))
        except CommandFailed:
            return
        if point is None:
            return
        config = {"strom.restore.topic": f"{topic.name}@{point.time}", **UNCHANGING}
        if any(leaderless == topic.name for leaderless, _ in point.leaderless):
            config["strom.restore.allow.missing"] = "true"
        try:
            run.client.create_topic(name, -1, -1, config)
        except FAILURES as failure:
            run.log(f"cannot restore {topic.name} from {point}: {failure!r}")
            run.figures["topic_restores_refused"] += 1
        else:
            for kind, text in check_restored_topic(run, topic, name, point, began):
                run.violation(f"restore.{kind}", f"topic from {point}: {text}")
        delete_topic(run, name)
