"""Producers of the mirrored topics. Each feature has one in the source and one in the target."""

import random

from confluent_kafka import Producer

from chaos.cluster import ScenarioFailed
from chaos.everything.client import NOT_ENOUGH_REPLICAS, produce_body
from chaos.everything.ledger import Record, Topic
from chaos.everything.mirror_checker import ACKS_ALL, SOURCE, TARGET, Write
from chaos.everything.run import Workload
from chaos.everything.workloads.mirror import Application, Mirror
from harness import wire

# A request that the producer has given up could be written after a promotion, so it waits longer than any pause lasts.
REPLY_SECONDS = 30


class Writer:
    """Sends a few records at once, and waits for their outcome."""

    # The name of an idempotent producer.
    producer: str | None = None

    def __init__(self, mirror: Mirror, side: str, acks: int = ACKS_ALL) -> None:
        self.mirror, self.side, self.acks = mirror, side, acks
        self.application = Application()

    def add(self, topic: Topic, partition: int, count: int) -> dict[Record, Write]:
        records = [self.mirror.run.ledger.add(topic, partition, b"key", 20, self.producer) for _ in range(count)]
        writes = {record: Write(record.id, self.side, self.acks) for record in records}
        self.mirror.writes[topic.name, partition].extend(writes.values())
        return writes

    def acknowledge(self, record: Record, write: Write, offset: int | None) -> None:
        write.offset = offset if offset is not None and offset >= 0 else None
        self.mirror.run.figures[f"{self.side}_writes"] += 1
        # The ledger has what the target and its backups must keep from now on.
        if self.side == TARGET and self.acks == ACKS_ALL:
            record.acknowledge(offset)

    def write(self, waiting: dict[Record, Write]) -> None:
        raise NotImplementedError


class PlainWriter(Writer):
    """Sends each record in its own request, so that it knows the answer to each attempt."""

    def write(self, waiting: dict[Record, Write]) -> None:
        def is_settled() -> bool:
            self.attempt(waiting)
            return not waiting or (self.application.is_stopped and not any(each.attempts for each in waiting.values()))

        self.mirror.wait(f"the {self.side} acknowledges records with acks={self.acks}", is_settled)

    def attempt(self, waiting: dict[Record, Write]) -> None:
        """Pipelines the records of one partition, and removes the acknowledged ones."""
        key = next((record.topic.name, record.partition) for record in waiting)
        with wire.Connection(self.mirror.cluster(self.side).leader(*key).address, REPLY_SECONDS) as connection:
            for record, write in waiting.items():
                write.attempts += 1
                body = produce_body(*key, record.id, record.key, record.value, self.acks)
                connection.send_frame(connection.header(wire.PRODUCE, 7) + body)
            for record, write in list(waiting.items()):
                _, _, code, offset = wire.decode_produce(wire.Reader(connection.receive()[1]))[0]
                write.attempts -= code == NOT_ENOUGH_REPLICAS
                if not code:
                    self.acknowledge(record, waiting.pop(record), offset)


class IdempotentWriter(Writer):
    def __init__(self, mirror: Mirror, side: str) -> None:
        super().__init__(mirror, side)
        self.producer = f"idempotent producer of the {side}"
        config = {"enable.idempotence": True, "linger.ms": 0, "batch.num.messages": 2, "message.timeout.ms": 0}
        self.client = Producer(mirror.client_config(side) | config)

    def write(self, waiting: dict[Record, Write]) -> None:
        errors = []
        for record, write in waiting.items():
            write.attempts = 1
            self.client.produce(
                record.topic.name, record.value, record.key, record.partition, headers={"id": str(record.id)},
                on_delivery=lambda error, message, record=record: (
                    errors.append(error) if error else self.acknowledge(record, waiting[record], message.offset())
                ),
            )
        self.mirror.wait(f"the {self.side} acknowledges idempotent records", lambda: not self.client.flush(1))
        if errors:
            raise ScenarioFailed(f"the {self.producer} has failed: {errors[0]}")


class MirrorProducers(Workload):
    needs, probability = ("mirror",), 0.7

    def writer(self, mirror: Mirror, side: str) -> Writer:
        raise NotImplementedError

    def start(self) -> None:
        run, mirror = self.run, self.run.workload(Mirror)
        for side in (SOURCE, TARGET):
            writer, rng = self.writer(mirror, side), run.random(f"{self.name}-{side}")
            if side == SOURCE:
                mirror.producers.append(writer.application)
            run.spawn(self.name, lambda writer=writer, rng=rng: self.produce(writer, rng), run.stopping)

    def produce(self, writer: Writer, rng: random.Random) -> None:
        mirror, application = writer.mirror, writer.application
        while not self.run.stopping.wait(rng.uniform(0.1, 0.4)):
            with application.busy:
                if not application.is_stopped and (writer.side == SOURCE or mirror.accepts_writes):
                    writer.write(writer.add(*rng.choice(mirror.partitions()), rng.randint(1, 5)))


class Idempotent(MirrorProducers):
    name = "mirror-idempotent"

    def writer(self, mirror: Mirror, side: str) -> Writer:
        return IdempotentWriter(mirror, side)


class Plain(MirrorProducers):
    name = "mirror-plain"

    def writer(self, mirror: Mirror, side: str) -> Writer:
        return PlainWriter(mirror, side)


class LeaderOnly(MirrorProducers):
    name = "mirror-acks-1"

    def writer(self, mirror: Mirror, side: str) -> Writer:
        return PlainWriter(mirror, side, acks=1)
