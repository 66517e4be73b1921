"""A process that reads numbers, doubles them and writes the results. Each transaction contains a batch and its offsets.

Usage: processor.py BOOTSTRAP GROUP SOURCE SINK TRANSACTIONAL_ID. It prints `open` before it commits a transaction with
records and offsets, and `done N` after it has committed N records. Tests can therefore kill it during a transaction.
"""

import subprocess
import sys
import threading
import time

from checks import expect
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

SECONDS = 20
BATCH = 50


class Processor:
    """Starts, kills and restarts the process."""

    def __init__(self, *arguments):
        self.arguments = arguments
        self.done = 0
        self.open = threading.Event()
        self.process = None
        self.start()

    def start(self):
        command = [sys.executable, __file__, *self.arguments]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        threading.Thread(target=self._follow, args=(self.process,), daemon=True).start()

    def _follow(self, process):
        for line in process.stdout:
            if line.startswith("done"):
                self.open.clear()
                self.done += int(line.split()[1])
            else:
                self.open.set()

    def committed(self):
        """Returns the number of committed records, including those before restarts."""
        expect(self.process.poll() is None, "a processor has exited. Its error is in the log")
        return self.done

    def kill_during_transaction(self, add_input):
        """Another processor may have finished all input, so `add_input` is called until this one gets some."""
        deadline = time.monotonic() + SECONDS * 3
        while not self.open.wait(1):
            expect(time.monotonic() < deadline, "a processor has not opened a transaction")
            add_input()
        self.end()
        self.open.clear()

    def end(self):
        self.process.kill()
        self.process.wait()


def transform_in_transaction(consumer, producer, sink, messages):
    producer.begin_transaction()
    for message in messages:
        value = int(message.value()) * 2
        producer.produce(sink, str(value).encode(), partition=value // 2 % 3)
    next_offsets = {(m.topic(), m.partition()): m.offset() + 1 for m in messages}
    places = [TopicPartition(topic, partition, offset) for (topic, partition), offset in next_offsets.items()]
    producer.send_offsets_to_transaction(places, consumer.consumer_group_metadata(), SECONDS)
    producer.flush(SECONDS)
    print("open", flush=True)
    time.sleep(0.03)
    producer.commit_transaction(SECONDS)


def seek_to_committed(consumer):
    """Seeks to the committed offsets after an abort, to read the same records again."""
    for committed in consumer.committed(consumer.assignment(), SECONDS):
        consumer.seek(TopicPartition(committed.topic, committed.partition, max(committed.offset, 0)))


def main():
    bootstrap, group, source, sink, transactional_id = sys.argv[1:]
    consumer = Consumer({
        "bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False,
        "isolation.level": "read_committed", "session.timeout.ms": 6000, "heartbeat.interval.ms": 500,
    })
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": transactional_id, "linger.ms": 0})
    producer.init_transactions(SECONDS)
    consumer.subscribe([source])
    while True:
        messages = consumer.consume(BATCH, 0.2)
        for message in messages:
            if message.error():
                raise KafkaException(message.error())
        if not messages:
            continue
        try:
            transform_in_transaction(consumer, producer, sink, messages)
            print(f"done {len(messages)}", flush=True)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            producer.abort_transaction(SECONDS)
            seek_to_committed(consumer)


if __name__ == "__main__":
    main()
