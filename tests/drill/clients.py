"""Producers and consumers, each in a thread. They ignore errors, as many applications do."""

import contextlib
import itertools
import logging
import threading
import time

from confluent_kafka import AcknowledgeType, Consumer, KafkaException, Producer, ShareConsumer, TopicPartition

QUIET = logging.getLogger("clients")
QUIET.disabled = True


class ClientThread(threading.Thread):
    """Runs `work(is_stopped)`. Leaving its `with` block stops it and waits: librdkafka can crash while Python exits."""

    def __init__(self, work):
        super().__init__(daemon=True)
        self.work, self.stopped = work, threading.Event()

    def run(self):
        self.work(self.stopped)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stopped.set()
        self.join(60)
        assert not self.is_alive(), "a client did not stop within 60 s"


class Clients:
    def __init__(self, bootstrap):
        self.connection = {"bootstrap.servers": bootstrap, "logger": QUIET}

    @staticmethod
    def start(work):
        thread = ClientThread(work)
        thread.start()
        return thread

    def producer(self, topic, per_second=40, key=str, value=b"{}", settings=None):
        """`key` gets the number of the record. With a transactional.id, each half second is a transaction."""

        def work(stopped):
            producer, numbers = Producer(self.connection | (settings or {})), itertools.count()
            is_transactional = "transactional.id" in (settings or {})
            if is_transactional:
                producer.init_transactions()
            while not stopped.wait(0.5):
                with contextlib.suppress(KafkaException, BufferError):
                    if is_transactional:
                        producer.begin_transaction()
                    for number in itertools.islice(numbers, per_second // 2):
                        producer.produce(topic, value, key(number))
                    if is_transactional:
                        producer.commit_transaction()
                    producer.poll(0)
            producer.purge()
            producer.flush(1)

        return self.start(work)

    def consumer(self, topic, group, behaviour=None, settings=None):
        """`behaviour` can be changed while the consumer runs: `seconds` for each record, and a `stuck` partition."""
        behaviour = {} if behaviour is None else behaviour

        def work(stopped):
            own = {"group.id": group, "client.id": f"{group}-1", "auto.offset.reset": "earliest"}
            consumer, paused = Consumer(self.connection | own | (settings or {})), None
            consumer.subscribe([topic])
            while not stopped.is_set():
                if behaviour.get("stuck") != paused:
                    paused = behaviour.get("stuck")
                    consumer.resume(consumer.assignment())
                    consumer.pause([] if paused is None else [TopicPartition(topic, paused)])
                if consumer.poll(0.2) is not None:
                    time.sleep(behaviour.get("seconds", 0))
            consumer.close()

        return self.start(work)

    def share_consumer(self, topic, group, outcome=AcknowledgeType.ACCEPT):
        def work(stopped):
            consumer = ShareConsumer(self.connection | {"group.id": group, "share.acknowledgement.mode": "explicit"})
            consumer.subscribe([topic])
            while not stopped.is_set():
                with contextlib.suppress(KafkaException):
                    for message in consumer.poll(0.5):
                        consumer.acknowledge(message, outcome)
            consumer.close()

        return self.start(work)
