"""Writes to topics with retention and compaction for a long time. Disk usage must stay stable, and each key must keep its
last value."""

import random
import threading
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from chaos.cluster import ScenarioFailed, client_logger, stop_event, wait_for
from chaos.load import PRODUCER
from chaos.timing import percentiles

MIB = 1 << 20
PARTITIONS, KEYS, PAYLOAD = 3, 2000, "x" * 1000
SETTINGS = [
    "log.retention.check.interval.ms=5000", "log.cleaner.backoff.ms=1000", "log.segment.delete.delay.ms=5000",
    # The disk usage includes the trash, which would otherwise grow for an hour.
    "strom.trash.retention.ms=10000",
]
TOPICS = {
    "by-time": {"retention.ms": "60000", "segment.ms": "10000"},
    "by-size": {"retention.bytes": str(16 * MIB), "segment.bytes": str(4 * MIB)},
    "compacted": {"cleanup.policy": "compact", "segment.bytes": str(4 * MIB), "delete.retention.ms": "10000"},
}
# A log is compacted if its dirty ratio is above this value. 1 disables compaction, because no ratio is higher.
DIRTY_RATIO = {True: "0.2", False: "1.0"}


class Writer:
    """A producer at a steady rate, which remembers the last number of each key."""

    def __init__(self, cluster, topic, rate, seed):
        self.topic, self.rate, self.last = topic, rate, {}
        self.phase, self.latencies, self.errors, self.acked = None, {}, [], 0
        self._rng, self._stopping = random.Random(seed), stop_event()
        self._producer = Producer({**PRODUCER, "bootstrap.servers": cluster.bootstrap, "logger": client_logger()})
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _delivered(self, phase, sent_at):
        def callback(error, _message):
            if error is not None:
                self.errors.append(str(error))
                return
            self.acked += 1
            if phase is not None:
                self.latencies.setdefault(phase, []).append(time.monotonic() - sent_at)

        return callback

    def _run(self):
        start, number = time.monotonic(), 0
        while not self._stopping.is_set():
            # Half of the writes go to 5 % of the keys.
            key = self._rng.randrange(KEYS // 20 if number % 2 else KEYS)
            deleted = number % 50 == 0
            self.last[key] = None if deleted else number
            self._producer.produce(
                self.topic, None if deleted else f"{number}:{PAYLOAD}", str(key),
                on_delivery=self._delivered(self.phase, time.monotonic()),
            )
            number += 1
            self._producer.poll(0)
            while (ahead := start + number / self.rate - time.monotonic()) > 0 and not self._stopping.is_set():
                self._producer.poll(min(ahead, 0.1))

    def finish(self):
        self._stopping.set()
        self._thread.join(30)
        if self._producer.flush(60) or self.errors:
            raise ScenarioFailed(f"{self.topic}: records were not acknowledged: {self.errors[:3]}")


def disk_usage(cluster):
    """Returns the disk usage of the brokers' directories in bytes. Files may disappear in the meantime."""
    total = 0
    for directory in cluster.dir.glob("broker-*"):
        for path in directory.rglob("*"):
            try:
                total += path.stat().st_blocks * 512
            except FileNotFoundError:
                pass
    return total


def set_compaction(cluster, active):
    entry = ConfigEntry("min.cleanable.dirty.ratio", DIRTY_RATIO[active], incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ConfigResource.Type.TOPIC, "compacted", incremental_configs=[entry])
    for future in cluster.admin.incremental_alter_configs([resource]).values():
        future.result(20)


def last_values(cluster, topic):
    """Reads the whole topic. Returns ({key: number of its last record, or None if deleted}, number of records)."""
    consumer = Consumer({
        "bootstrap.servers": cluster.bootstrap, "group.id": f"{topic}-check", "enable.auto.commit": False,
        "enable.partition.eof": True, "logger": client_logger(),
    })
    consumer.assign([TopicPartition(topic, n, OFFSET_BEGINNING) for n in range(PARTITIONS)])
    found, records, ended, deadline = {}, 0, set(), time.monotonic() + 120
    while len(ended) < PARTITIONS:
        if time.monotonic() > deadline:
            raise ScenarioFailed(f"{topic} was not read up to its end within 120 s")
        for message in consumer.consume(1000, 0.5):
            if message.error():
                ended.add(message.partition())
                continue
            records += 1
            value = message.value()
            found[int(message.key())] = None if value is None else int(value.split(b":", 1)[0])
    consumer.close()
    return found, records


def check_last_values(cluster, writer):
    found, records = last_values(cluster, writer.topic)
    wrong = {key: (number, found.get(key)) for key, number in writer.last.items() if found.get(key) != number}
    if wrong:
        raise ScenarioFailed(f"{len(wrong)} keys do not have their last value. {{key: (written, read)}}: {dict(list(wrong.items())[:5])}")
    return records


def soak(context, minutes, rate=1000):
    """Alternates minutes with and without compaction, and monitors disk usage."""
    cluster = context.cluster(SETTINGS)
    for name, config in TOPICS.items():
        cluster.create_topic(name, PARTITIONS, config)
    writers = {name: Writer(cluster, name, rate, context.seed + n) for n, name in enumerate(TOPICS)}
    samples, start = [], time.monotonic()
    while (passed := time.monotonic() - start) < minutes * 60:
        active = int(passed / 60) % 2 == 0
        if active != writers["compacted"].phase:
            set_compaction(cluster, active)
            for writer in writers.values():
                writer.phase = active
            context.log(f"minute {passed / 60:.0f}: {samples[-1] // MIB if samples else 0} MiB stored, compaction {'on' if active else 'off'}")
        time.sleep(5)
        samples.append(disk_usage(cluster))
    for writer in writers.values():
        writer.finish()
    third = len(samples) // 3
    settled, late = max(samples[third:2 * third]), max(samples[2 * third:])
    if late > settled * 1.25:
        raise ScenarioFailed(f"disk usage keeps growing: {settled // MIB} MiB in the second third, {late // MIB} MiB in the last")
    set_compaction(cluster, True)
    written = writers["compacted"].acked
    records = wait_for("the topic is compacted", lambda: (n := check_last_values(cluster, writers["compacted"])) < written / 2 and n, 60, every=2)
    with_, without = ([t for w in writers.values() for t in w.latencies.get(phase, [])] for phase in (True, False))
    return {
        "written_mib": sum(w.acked for w in writers.values()) * len(PAYLOAD) * 3 // MIB, "stored_mib_max": max(samples) // MIB,
        "settled_mib": settled // MIB, "late_mib": late // MIB, "compacted_records": f"{records} of {written}",
        "ack_with_compaction": percentiles(with_), "ack_without": percentiles(without),
    }
