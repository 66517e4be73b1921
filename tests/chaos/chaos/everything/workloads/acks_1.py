"""A producer with acks=1, in runs where all leader changes are planned."""

from typing import Any

from confluent_kafka import Producer

from chaos.everything.ledger import Topic
from chaos.everything.log_checker import check_handovers
from chaos.everything.run import Workload
from chaos.everything.workloads.producers import flush

# A record is in danger only until the followers have it, so a loss needs many records.
RECORDS_PER_SECOND = 100


class Acks1Producer(Workload):
    name, probability = "acks-1-producer", 1.0
    gives_way_to = (
        "kills", "pauses", "power", "lost-brokers", "lone-broker", "lost-disks", "full-disks", "old-disks", "old-metadata",
        "rollback", "wrong-settings", "damage", "double-damage", "damaged-manifests", "all-clocks", "write-errors", "network",
        "wrong-files", "recovery", "crash-loop",
    )

    def configure(self) -> None:
        # A shutdown that runs out of time is not planned.
        self.run.nodes.settings["strom.shutdown.timeout.ms"] = 5000

    def prepare(self) -> None:
        self.topic = self.run.create(Topic("acks-1", 3))
        # The offsets of the records by their ids. The ledger does not get them, because a restore point may lack them.
        self.acknowledged: list[dict[int, int]] = [{} for _ in range(self.topic.partitions)]

    def start(self) -> None:
        self.run.spawn(self.name, self.produce, self.run.stopping)

    def produce(self) -> None:
        run = self.run
        producer = Producer(run.client_config() | {"acks": 1, "linger.ms": 0, "message.timeout.ms": 0})

        def delivered(error: Any, message: Any) -> None:
            if error is None:
                self.acknowledged[message.partition()][int(message.value().rstrip(b"."))] = message.offset()

        while not run.stopping.wait(1 / RECORDS_PER_SECOND):
            record = run.ledger.add(self.topic, self.rng.randrange(self.topic.partitions), b"acks-1", 20)
            headers = {"id": str(record.id)}
            producer.produce(self.topic.name, record.value, record.key, record.partition, on_delivery=delivered, headers=headers)
            producer.poll(0)
        flush(run, producer)

    def check(self) -> None:
        run = self.run
        run.figures["acks_1_records"] = sum(map(len, self.acknowledged))
        for partition, log in run.read(run.nodes, self.topic.name, self.topic.partitions).items():
            for kind, text in check_handovers(self.acknowledged[partition], log):
                run.violation(f"safety.{kind}", f"{self.topic.name}-{partition}: {text}")
