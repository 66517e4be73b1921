"""Copies topics and groups of a real Kafka cluster, and moves its clients. Every batch must be equal but for its leader
epoch.

  mirror.py --form standalone|cluster|cluster3 [--dir DIR]
"""

import json
import time

from checks import equal, expect, wait_for
from confluent_kafka import Consumer, KafkaError, Producer
from kafka_server import KafkaServer
from migration import (
    CODECS,
    COMPACTION,
    DIRECT_WRITES,
    MIRROR,
    SECONDS,
    Migration,
    create_topics,
    main,
    messages,
    numbered,
    open_transaction,
    send,
    transaction,
)

from harness import wire

GROUP = "readers"
PLAIN, COMPACTED, TRANSACTIONAL, APPEND_TIME, FAR, EXISTING = "plain", "compacted", "transactional", "append-time", "far", "existing"
FAR_START = 5_000_000_000
TOPICS = {
    PLAIN: (len(CODECS), {"retention.ms": "-1"}),
    COMPACTED: (1, COMPACTION),
    TRANSACTIONAL: (1, {}),
    APPEND_TIME: (1, {"message.timestamp.type": "LogAppendTime"}),
    FAR: (1, {}),
    EXISTING: (1, {}),
}


def batches(bootstrap, topic, partition, start):
    """Returns the stored batches without their leader epochs, which lie outside of the CRC."""
    found, offset = [], start
    with wire.Connection(bootstrap) as connection:
        end = wire.end_offset(connection, topic, partition)
        while offset < end:
            reply = connection.request(wire.FETCH, 7, wire.fetch_body(topic, [(partition, offset)]))
            records, at = wire.decode_fetch(reply)[2][0][4], 0
            while at + 12 <= len(records):
                base, length = int.from_bytes(records[at : at + 8]), int.from_bytes(records[at + 8 : at + 12])
                batch = records[at : at + 12 + length]
                if len(batch) < 12 + length:
                    break
                last_delta = int.from_bytes(batch[23:27])
                if base + last_delta >= offset:
                    found.append((base, batch[:12] + batch[16:]))
                    offset = base + last_delta + 1
                at += len(batch)
            # Compaction has removed the last records.
            if not records:
                break
    return end, found


class Copy(Migration):
    """A Kafka server with data, and a Strom cluster that copies it without forwarding writes."""

    def __init__(self, binary, form, directory):
        source = KafkaServer(directory / "kafka", log_cleaner_backoff_ms=100, log_initial_task_delay_ms=100)
        super().__init__(binary, form, directory, source)

    def the_source_has_all_kinds_of_records(self):
        self.source.start()
        create_topics(self.source.bootstrap, TOPICS)
        for partition, codec in enumerate(CODECS):
            settings = {"compression.type": codec, "enable.idempotence": partition % 2 == 0}
            send(self.source.bootstrap, PLAIN, [b"%d" % n * 20 for n in range(3000)], partition, **settings)
        send(self.source.bootstrap, APPEND_TIME, [b"%d" % n for n in range(100)])
        send(self.source.bootstrap, FAR, [b"%d" % n for n in range(500)])
        for commits in (True, False, True):
            transaction(self.source.bootstrap, TRANSACTIONAL, numbered(commits, 200), commits)
        self.compact()
        self.source.stop()
        self.source.shift_offsets(FAR, FAR_START)
        self.source.start()

    def compact(self):
        """Writes until the cleaner has removed records."""

        def has_gaps():
            send(self.source.bootstrap, COMPACTED, [b"%d" % n for n in range(300)], key=lambda value: value[:1])
            end, found = batches(self.source.bootstrap, COMPACTED, 0, 0)
            return sum(int.from_bytes(batch[53:57]) for _, batch in found) < end - 300

        wait_for("compaction", has_gaps, SECONDS)

    def the_plan_lists_the_topics(self):
        self.target.start()
        create_topics(self.target.bootstrap, {EXISTING: TOPICS[EXISTING]})
        plan = json.loads(self.strom("mirror", "plan", MIRROR, "--source-config", self.connection, "-o", "json"))
        equal({topic["topic"] for topic in plan["topics"]}, set(TOPICS), "the planned topics")
        problems = {topic["topic"] for topic in plan["topics"] if topic["problem"]}
        equal(problems, {EXISTING}, "topics with a problem")

    def all_batches_are_equal(self):
        self.strom("mirror", "create", MIRROR)

        def is_complete():
            topics = self.described()[1]
            return set(topics) == set(TOPICS) - {EXISTING} and all(topic["state"] == "MIRRORING" for topic in topics.values())

        wait_for("the copies", is_complete, SECONDS)
        for topic, (partitions, _) in TOPICS.items():
            if topic == EXISTING:
                continue
            for partition in range(partitions):
                self.compare(topic, partition)
        self.check()
        problems = self.described()[0]["problems"]
        equal([problem["subject"] for problem in problems], [EXISTING], "the subjects of problems")

    def compare(self, topic, partition):
        start = FAR_START if topic == FAR else 0
        # The cleaner may run in one of the clusters at this moment.
        if topic != COMPACTED:
            wanted, found = (batches(server.bootstrap, topic, partition, start) for server in (self.source, self.target))
            expect(len(found[1]) > 0, f"{topic}-{partition} is empty")
            equal(found[0], wanted[0], f"the end of {topic}-{partition}")
            expect(found[1] == wanted[1], f"the batches of {topic}-{partition} differ")
        last = {}
        for server in (self.source, self.target):
            read = messages(server.bootstrap, topic, partition)
            last[server] = {key: (offset, value) for offset, key, value, *_ in read} if topic == COMPACTED else read
        expect(last[self.source] == last[self.target], f"consumers read other records from {topic}-{partition}")

    def clients_cannot_write_to_copies(self):
        producer, errors = Producer({"bootstrap.servers": self.target.bootstrap, "message.timeout.ms": 10000}), []
        producer.produce(PLAIN, b"x", on_delivery=lambda error, _: errors.append(error.code()))
        producer.flush(SECONDS)
        equal(errors, [KafkaError.TOPIC_AUTHORIZATION_FAILED], "the error for a write")

    def consumer(self, server, group=GROUP):
        consumer = Consumer({
            "bootstrap.servers": server.bootstrap, "group.id": group, "auto.offset.reset": "earliest",
            "enable.auto.commit": False, "session.timeout.ms": 6000, "heartbeat.interval.ms": 500,
        })
        consumer.subscribe([PLAIN])
        return consumer

    def a_group_continues_where_it_was(self):
        old, read = self.consumer(self.source), []
        while len(read) < 5000:
            read += [(m.partition(), m.offset()) for m in old.consume(500, 1) if not m.error()]
        old.commit(asynchronous=False)
        new = self.consumer(self.target)
        deadline = time.monotonic() + 8
        while time.monotonic() < deadline:
            early = [(m.partition(), m.offset()) for m in new.consume(1, 0.2) if not m.error()]
            expect(not early, f"the group reads on both sides: {early}")
        waiting = self.described()[0]["groups"]["waiting"]
        equal([group["group"] for group in waiting], [GROUP], "the waiting groups")
        old.close()
        deadline = time.monotonic() + SECONDS
        while len(read) < 3000 * len(CODECS):
            expect(time.monotonic() < deadline, f"the group has read {len(read)} records")
            read += [(m.partition(), m.offset()) for m in new.consume(500, 1) if not m.error()]
        expect(len(set(read)) == len(read), "the group has read records twice")
        new.commit(asynchronous=False)
        new.close()

    def wait_until_copied(self, topic):
        """Waits until the cluster's description has the last record of partition 0."""
        with wire.Connection(self.source.bootstrap) as connection:
            end = wire.end_offset(connection, topic, 0)

        def has_all():
            found = [one for one in self.described()[0]["partitions"] if (one["topic"], one["partition"]) == (topic, 0)]
            return found[0]["end_offset"] == found[0]["source_end_offset"] == end

        wait_for(f"the last record of {topic}", has_all, SECONDS)

    def promoted_topics_accept_writes(self):
        send(self.source.bootstrap, PLAIN, [b"last"])
        self.wait_until_copied(PLAIN)
        refused = self.strom("mirror", "promote", MIRROR, "--topics", PLAIN, "--yes", good=False)
        expect(DIRECT_WRITES in refused, refused)
        self.strom("mirror", "promote", MIRROR, "--topics", PLAIN, "--yes", "--force")
        send(self.target.bootstrap, PLAIN, [b"new"], **{"enable.idempotence": True})
        equal([value for _, _, value, *_ in messages(self.target.bootstrap, PLAIN)][-2:], [b"last", b"new"], "the last records")

    def a_failover_needs_no_source(self):
        producer = open_transaction(self.source.bootstrap, "open", TRANSACTIONAL, [b"open"])
        producer.flush(SECONDS)
        self.wait_until_copied(TRANSACTIONAL)
        before = messages(self.target.bootstrap, TRANSACTIONAL)
        self.source.stop()
        self.strom("mirror", "failover", MIRROR, "--all", "--yes")
        states = {topic["state"] for topic in self.described()[1].values()}
        equal(states, {"PROMOTED"}, "the states")
        send(self.target.bootstrap, TRANSACTIONAL, [b"after"])
        after = messages(self.target.bootstrap, TRANSACTIONAL)
        equal([value for _, _, value, *_ in after[len(before) :]], [b"after"], "the records after the failover")
        self.strom("mirror", "delete", MIRROR, "--yes")

    STEPS = (
        the_source_has_all_kinds_of_records, the_plan_lists_the_topics, all_batches_are_equal, clients_cannot_write_to_copies,
        a_group_continues_where_it_was, promoted_topics_accept_writes, a_failover_needs_no_source,
    )


if __name__ == "__main__":
    main(__doc__, Copy)
