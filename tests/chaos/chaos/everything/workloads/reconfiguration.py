"""Changes the configs of topics that are in use."""

import time

from chaos.everything.client import TOPIC, Refused
from chaos.everything.ledger import Change, Period, Topic
from chaos.everything.run import Workload
from chaos.everything.workloads.topics import TIERED

POLICY = "cleanup.policy"
NO_LOCAL_RETENTION = {"local.retention.ms": "-2"}
NOT_TIERED = {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}


def is_tiered(topic: Topic) -> bool:
    return topic.config.get("remote.storage.enable") == "true"


def lacks_spare_replica(topic: Topic, refusal: Refused) -> bool:
    """Whether tiering must stay on because a fault has taken a partition's third replica."""
    return any(f"needs all 2 replicas of partition {n}," in str(refusal) for n in list(topic.moved_to_two))


class Reconfiguration(Workload):
    probability = 0.5

    def start(self) -> None:
        if self.run.ledger.shared_topics():
            self.run.spawn(self.name, self.change_repeatedly, self.run.calm)

    def change_repeatedly(self) -> None:
        while not self.run.calm.wait(self.rng.uniform(1.0, 5.0)):
            self.change()

    def change(self) -> None:
        raise NotImplementedError

    def at_most_one(self, topics: list[Topic]) -> list[Topic]:
        return self.rng.sample(topics, min(len(topics), 1))

    def set(self, topic: Topic, config: dict[str, str]) -> bool:
        """Returns False if the cluster rightly refuses the change."""

        def attempt() -> bool:
            try:
                self.run.client.configure(TOPIC, topic.name, dict(config))
            except Refused as refusal:
                if config != NOT_TIERED or not lacks_spare_replica(topic, refusal):
                    raise
                self.run.log(f"{topic.name} stays tiered: {refusal}")
                return False
            topic.config |= config
            topic.reconfigured_at = time.time()
            return True

        self.run.log(f"{topic.name} gets {config}")
        return self.run.retry(f"reconfigure {topic.name}", attempt)


class LeaveOut(Reconfiguration):
    """Leaves about half of the topics out of the backup for a while."""

    name, needs = "leave-out", ("backups",)

    def change(self) -> None:
        topics = [topic for topic in self.run.ledger.shared_topics() if self.rng.random() < 0.5]
        for topic in topics:
            topic.left_out.append(Period())
            self.set(topic, {"strom.backup.disable": "true"})
        self.run.calm.wait(self.rng.uniform(3.0, 9.0))
        for topic in topics:
            self.set(topic, {"strom.backup.disable": "false"})
            topic.left_out[-1].end = time.time()


class ChangePolicy(Reconfiguration):
    name = "change-policy"

    def prepare(self) -> None:
        self.topic = self.run.create(Topic("changing", 1, {POLICY: "delete"}, may_be_compacted=True))

    def change(self) -> None:
        with self.run.reconfiguring:
            policies = sorted({"delete", "compact", "compact,delete"} - {self.topic.config[POLICY]})
            if not is_tiered(self.topic):
                self.set(self.topic, {POLICY: self.rng.choice(policies)})


class TierLater(Reconfiguration):
    """Enables tiering, also for topics that were compacted until then."""

    name, needs = "tier-later", ("tiering",)

    def change(self) -> None:
        topics = [topic for topic in self.run.ledger.shared_topics() if "retention.bytes" not in topic.config]
        with self.run.reconfiguring:
            for topic in self.at_most_one([topic for topic in topics if not is_tiered(topic)]):
                if topic.config.get(POLICY, "delete") != "delete":
                    self.set(topic, {POLICY: "delete"})
                self.set(topic, TIERED | self.rng.choice([{}, NO_LOCAL_RETENTION]))


class StopTiering(Reconfiguration):
    """Disables tiering. That gives up the records that have left the leader's disk, and no others."""

    name, needs, probability = "stop-tiering", ("tier-later",), 0.6

    def change(self) -> None:
        run = self.run
        with run.reconfiguring:
            # The change is refused if min.insync.replicas needs all replicas.
            allowed = [topic for topic in run.ledger.shared_topics() if topic.replicas != 2]
            for topic in self.at_most_one([topic for topic in allowed if is_tiered(topic)]):
                self.set(topic, NO_LOCAL_RETENTION)
                run.calm.wait(2 * run.seconds("log.retention.check.interval.ms"))
                deletions = [Change(start) for start in self.local_starts(topic)]
                for partition, deletion in enumerate(deletions):
                    topic.deletions[partition].append(deletion)
                if not self.set(topic, NOT_TIERED):
                    # A refused change excuses no missing record.
                    for deletion in deletions:
                        deletion.offset = 0
                    return
                # Another replica may have become the leader before the change.
                for deletion, start in zip(deletions, self.local_starts(topic)):
                    deletion.offset = max(deletion.offset, start)

    def local_starts(self, topic: Topic) -> list[int]:
        run = self.run
        return [run.retry("read a local start", lambda: run.client.local_start(topic.name, n)) for n in range(topic.partitions)]
