"""An application deletes the records that it has processed, as Kafka Streams does with its repartition topics."""

import time

from chaos.everything.client import FAILURES
from chaos.everything.ledger import Change, Topic
from chaos.everything.run import Workload


class DeleteRecords(Workload):
    name = "delete-records"

    def prepare(self) -> None:
        self.topic = self.run.create(Topic("trimmed", 1))

    def start(self) -> None:
        self.run.spawn(self.name, self.write_and_delete, self.run.stopping)

    def write_and_delete(self) -> None:
        run, topic = self.run, self.topic
        lag = self.rng.choice([0, 1, 20])
        while not run.stopping.wait(self.rng.uniform(0.02, 0.35)):
            record = run.ledger.add(topic, 0, b"step", 50)
            try:
                record.acknowledge(offset := run.client.produce(topic.name, 0, record.id, record.key, record.value))
                topic.deletions[0].append(deletion := Change(max(offset + 1 - lag, 0)))
                run.client.delete_records(topic.name, 0, deletion.offset)
                deletion.acked_at = time.time()
            except FAILURES:
                continue
