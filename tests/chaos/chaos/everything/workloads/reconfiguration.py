"""Changes the configs of topics that are in use."""

import time

from chaos.everything.client import TOPIC
from chaos.everything.ledger import Period, Topic
from chaos.everything.run import Workload
from chaos.everything.workloads.topics import TIERED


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

    def set(self, topic: Topic, config: dict[str, str]) -> None:
        self.run.log(f"{topic.name} gets {config}")
        self.run.retry(f"reconfigure {topic.name}", lambda: self.run.client.configure(TOPIC, topic.name, dict(config)))
        topic.config |= config
        topic.reconfigured_at = time.time()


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
        self.topic = self.run.create(Topic("changing", 1, {"cleanup.policy": "delete"}, may_be_compacted=True))

    def change(self) -> None:
        policies = sorted({"delete", "compact", "compact,delete"} - {self.topic.config["cleanup.policy"]})
        self.set(self.topic, {"cleanup.policy": self.rng.choice(policies)})


class TierLater(Reconfiguration):
    name, needs = "tier-later", ("tiering",)

    def change(self) -> None:
        # The local retention must not exceed the retention, and only topics without compaction can be tiered.
        topics = [
            topic for topic in self.run.ledger.shared_topics()
            if not topic.may_be_compacted and not topic.config.keys() & {"remote.storage.enable", "retention.bytes"}
        ]
        if topics:
            self.set(self.rng.choice(topics), TIERED)
