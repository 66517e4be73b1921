"""Backups with tiny periods, and restores of topics in the live cluster."""

import itertools
import time

from chaos.everything.backup import DAY_MS, Backup, CommandFailed, RestorePoint, TopicRestore
from chaos.everything.ledger import Topic
from chaos.everything.run import Workload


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
            # Copies must stay usable for several attempts, which are a second apart.
            "strom.internal.backup.tombstone.retention.ms": 5000,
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

    def wait_for_point(self, time_ms: int) -> RestorePoint | None:
        for _ in range(8):
            if point := Backup(self.run).first_point(time_ms):
                return point
            if self.run.calm.wait(0.7):
                break
        return None

    def restore(self, name: str, topic: Topic, moment: float) -> None:
        restore = TopicRestore(self.run, self.run.nodes, topic, name)
        try:
            point = self.wait_for_point(int(moment * 1000))
        except CommandFailed:
            return
        if point is None or self.run.ledger.is_abandoned(point.moment):
            return
        # The copy has a backup like any other topic.
        if restore.from_point(point) and self.rng.random() < 0.4:
            restore.after_deletion(restore.delete(), point.moment, point)
        restore.delete()
