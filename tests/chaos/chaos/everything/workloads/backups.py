"""Backups with tiny periods, and restores of topics in the live cluster."""

import itertools
import time

from chaos.everything.backup import Backup, CommandFailed, check_restored_topic, delete_topic
from chaos.everything.client import FAILURES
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
            # Clocks may differ by a 24th of this time.
            "strom.internal.backup.tombstone.retention.ms": 100 * DAY_MS if "clocks" in self.run.features else 2000,
            "strom.backup.retention.ms": choice([6000, 10_000]) if "expiry" in self.run.features else 30 * DAY_MS,
        }


class Expiry(Workload):
    """Restore points expire during the run."""

    name, needs = "expiry", ("backups",)


class TopicRestores(Workload):
    """Restores a topic beside the live one, and compares it with the ledger. Prefers topics that were just changed."""

    name, needs, probability = "topic-restores", ("backups",), 0.7

    def start(self) -> None:
        if self.run.ledger.shared_topics():
            self.run.spawn(self.name, self.restore_repeatedly, self.run.calm)

    def restore_repeatedly(self) -> None:
        for number in itertools.count():
            if self.run.calm.wait(self.rng.uniform(1.5, 3.0)):
                return
            self.restore(f"restored-{number}")

    def restore(self, name: str) -> None:
        run, began = self.run, time.time()
        topics = run.ledger.shared_topics()
        topic = self.rng.choices(topics, [10 if began - topic.reconfigured_at < 4 else 1 for topic in topics])[0]
        try:
            point = Backup(run).verify(self.rng.choice([None, int((began - self.rng.uniform(0, 3)) * 1000)]))
        except CommandFailed:
            return  # the time is in a gap
        config = {"strom.restore.topic": f"{topic.name}@{point.time}", **UNCHANGING}
        if any(leaderless == topic.name for leaderless, _ in point.leaderless):
            config["strom.restore.allow.missing"] = "true"
        try:
            run.client.create_topic(name, -1, -1, config)
        except FAILURES:
            run.figures["topic_restores_refused"] += 1
        else:
            for kind, text in check_restored_topic(run, topic, name, point, began):
                run.violation(f"restore.{kind}", f"topic from {point}: {text}")
        delete_topic(run, name)
