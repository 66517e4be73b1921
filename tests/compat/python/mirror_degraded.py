"""Mirrors a real Kafka cluster that is degraded, throttled or far away. No record may be lost or repeated.

  mirror_degraded.py --form standalone|cluster|cluster3 [--dir DIR] [--only SCENARIO,...]
"""

import os
import signal
import time

from checks import equal, expect, wait_for
from confluent_kafka import ElectionType, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from kafka_server import KafkaServer
from migration import (
    MIRROR,
    SECONDS,
    create_topics,
    delete_records,
    end_offset,
    main,
    messages,
    numbered,
    open_transaction,
    send,
    transaction,
    values_of,
)
from mirror_clients import LibrdkafkaReader
from mirror_scenario import scenario, watch

from harness import servers

ORDERS, DIRECT, BACKLOG = "orders", "direct", "backlog"
GROUPS = {"readers": (LibrdkafkaReader, "classic", [ORDERS])}
# Records per second of a producer.
RATE = 20
BACKLOG_MB, BACKLOG_PARTITIONS, BACKLOG_BYTE_RATE = 32, 8, 1_000_000


class SecondBroker(KafkaServer):
    """A broker of the source that leads the first partition of the topics. The first broker leads their second
    partition, and has the controller and the group coordinator."""

    def __init__(self, run, topics, min_isr):
        super().__init__(run.directory / "kafka-2", joins=run.source)
        run.cleanup.callback(self.kill)
        self.admin = AdminClient({"bootstrap.servers": run.source.bootstrap})
        # This creates the topic for offsets, before the second broker can get any of its partitions.
        self.admin.describe_consumer_groups(["any"])["any"].exception(SECONDS)
        self.start()
        wait_for("the second broker", lambda: len(self.admin.list_topics(timeout=SECONDS).brokers) == 2, SECONDS)
        config = {"min.insync.replicas": str(min_isr)}
        new = [NewTopic(topic, 2, replica_assignment=[[2, 1], [1, 2]], config=config) for topic in topics]
        for created in self.admin.create_topics(new).values():
            created.result(SECONDS)
        self.wait_for_isr(2)

    def wait_for_isr(self, size):
        def sizes():
            return {len(one.isrs) for one in self.admin.list_topics(ORDERS, SECONDS).topics[ORDERS].partitions.values()}

        wait_for(f"{size} in-sync replicas", lambda: sizes() == {size}, SECONDS)

    def lead_again(self):
        self.wait_for_isr(2)
        self.admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition(ORDERS, 0)]).result(SECONDS)


class PlainProducer:
    """A producer that is not idempotent, and sends each record in its own batch. Its retries may reorder records."""

    def __init__(self, server):
        self.producer = Producer({"bootstrap.servers": server.bootstrap, "enable.idempotence": False, "batch.num.messages": 1})
        self.values, self.errors = [], []

    def write(self, values):
        self.values += values
        for value in values:
            self.producer.produce(ORDERS, value, partition=0, on_delivery=lambda error, _: self.errors.append(error))

    def finish(self):
        self.producer.flush(SECONDS)
        equal(self.errors.count(None), len(self.values), "acknowledged records")

    def expect_stored_once(self, server):
        stored = values_of(messages(server.bootstrap, ORDERS))
        equal(len(stored), len(self.values), f"the number of records at {server.bootstrap}")
        equal(sorted(stored), sorted(self.values), f"the values at {server.bootstrap}")


@scenario()
def forwarding_below_min_isr(run):
    second = SecondBroker(run, [ORDERS], min_isr=2)
    run.create_mirror([ORDERS], "--forward-writes")
    second.stop()
    second.wait_for_isr(1)
    producer = PlainProducer(run.target)
    producer.write(numbered("record", 200))
    equal(producer.producer.flush(5), 200, "records that wait for the second replica")
    second.start()
    producer.finish()
    producer.expect_stored_once(run.source)
    run.same_records([(ORDERS, 0)])


@scenario()
def promotion_below_min_isr(run):
    """The source acknowledges records with acks=1, but its high watermark stays below them."""
    second = SecondBroker(run, [ORDERS], min_isr=2)
    early, late = numbered("early", 100), numbered("late", 100)
    send(run.source.bootstrap, ORDERS, early, **{"enable.idempotence": True})
    run.create_mirror([ORDERS])
    second.stop()
    second.wait_for_isr(1)
    send(run.source.bootstrap, ORDERS, late, acks=1)
    equal(end_offset(run.source, ORDERS), len(early), "the high watermark of the source")
    run.attempt("mirror", "promote", MIRROR, "--all", "--yes", "--force", "--wait", "10s")
    equal(run.state(ORDERS), "PROMOTING", "the state while records are above the high watermark")
    second.start()
    run.wait_for_topics([ORDERS], state="PROMOTED")
    run.expect_values(ORDERS, early + late)


def verify(run, clients):
    clients.stop_producers()
    clients.verify(run.same_records(clients.places))
    clients.expect_no_repeated_reads()


def lose_the_leader(run, fail, recover):
    """The second broker fails while Strom forwards writes, and again while Strom copies records back."""
    second = SecondBroker(run, [ORDERS, DIRECT], min_isr=1)
    run.create_mirror([ORDERS], "--forward-writes", "--topics", ORDERS)
    clients, direct = run.clients({ORDERS: 2}, GROUPS, RATE), run.clients({DIRECT: 2}, {}, RATE)
    clients.start_readers(run.target)
    clients.start_producers(run.target)
    direct.start_producers(run.source)
    clients.wait_for_readers()
    marks = {one: one.mark() for one in (clients, direct)}
    fail(second)
    clients.wait_for_all()
    direct.wait_for_producers()
    pauses = [max(one.longest_pauses(since).values()) for one, since in marks.items()]
    print(f"  note  longest pause: {pauses[0]:.1f} s through Strom, {pauses[1]:.1f} s directly", flush=True)
    direct.stop_producers()
    recover(second)
    second.lead_again()
    run.switch("promote", [ORDERS])
    clients.wait_for_all()
    fail(second)
    clients.wait_for_all()
    run.switch("revert", [ORDERS])
    recover(second)
    second.lead_again()
    clients.wait_for_all()
    verify(run, clients)


@scenario()
def a_killed_broker(run):
    lose_the_leader(run, KafkaServer.kill, KafkaServer.start)


@scenario()
def a_hung_broker(run):
    """Its connections stay open, and it handles the waiting requests when it continues."""
    lose_the_leader(run, lambda one: one.process.send_signal(signal.SIGSTOP), lambda one: one.process.send_signal(signal.SIGCONT))


def set_quota(run, name, byte_rate):
    run.strom("quota", "alter", "--client", f"strom-mirror-{MIRROR}", "--set", f"{name}={byte_rate}", server=run.source)


def copy_a_backlog(run):
    """Forwards writes while a large topic is copied. Returns the states of the small topic during the copy, and the
    longest wait for an acknowledgement before and during it."""
    create_topics(run.source.bootstrap, {ORDERS: (1, {}), BACKLOG: (BACKLOG_PARTITIONS, {})})
    for partition in range(BACKLOG_PARTITIONS):
        send(run.source.bootstrap, BACKLOG, [os.urandom(100_000)] * (10 * BACKLOG_MB // BACKLOG_PARTITIONS), partition)
    # The mirror skips a topic for as long as Strom has one with the same name.
    create_topics(run.target.bootstrap, {BACKLOG: (1, {})})
    run.create_mirror([ORDERS], "--forward-writes")
    clients = run.clients({ORDERS: 1}, {}, 10)
    clients.start_producers(run.target)
    waits, states = clients.loads[0].latencies, set()
    warm = len(waits) + 10
    wait_for("the baseline", lambda: len(waits) >= warm + 50, SECONDS)
    run.strom("topic", "delete", BACKLOG, "--yes")
    began, during = time.monotonic(), len(waits)

    def is_copied():
        topics = run.described()[1]
        states.add(topics[ORDERS]["state"])
        time.sleep(0.5)
        return {"state": "MIRRORING", "lag_records": 0}.items() <= topics.get(BACKLOG, {}).items()

    wait_for("the copy of the backlog", is_copied, 2 * SECONDS)
    seconds = time.monotonic() - began
    expect(seconds > BACKLOG_MB / 4, f"the copy took only {seconds:.1f} s, so it was not throttled")
    verify(run, clients)
    return states, max(waits[warm:during]), max(waits[during:])


@scenario()
def a_fetch_quota(run):
    set_quota(run, "consumer_byte_rate", BACKLOG_BYTE_RATE)
    states, *_ = copy_a_backlog(run)
    equal(states, {"MIRRORING"}, "the states of the topic with forwarded writes")
    set_quota(run, "consumer_byte_rate", 1000 * BACKLOG_BYTE_RATE)
    run.same_records([(BACKLOG, partition) for partition in range(BACKLOG_PARTITIONS)])


@scenario()
def a_produce_quota(run):
    """Kafka does not read from a throttled connection. No request that waits there may arrive after the promotion."""
    byte_rate, seconds, factor = 20_000, 8, 5
    set_quota(run, "producer_byte_rate", byte_rate)
    create_topics(run.source.bootstrap, {ORDERS: (1, {})})
    run.create_mirror([ORDERS], "--forward-writes")
    producer, began = PlainProducer(run.target), time.monotonic()
    for second in range(seconds):
        producer.write([value.ljust(byte_rate * factor // 10) for value in numbered(second, 10)])
        time.sleep(1)
    wait_for("a finding", lambda: "throttles forwarded writes" in run.attempt("cluster", "doctor", "-o", "json").stdout, SECONDS)
    # The promotion must begin while requests wait, and not after a minute of observation.
    run.switch("promote", [ORDERS], "--force")
    producer.finish()
    # Kafka throttles a connection at most until the quota covers all bytes.
    throttled = began + seconds * factor + 10 - time.monotonic()
    watch(throttled, lambda: equal(run.state(ORDERS), "PROMOTED", "the state"))
    run.switch("revert", [ORDERS])
    producer.expect_stored_once(run.target)
    run.same_records([(ORDERS, 0)])


@scenario()
def a_wrong_address(run):
    """The file names Strom itself, and another cluster with the same topic, before and after the promotion."""
    other = servers.Standalone(run.binary, run.directory / "other")
    run.cleanup.callback(other.stop)
    other.start()
    for server in (run.source, other):
        create_topics(server.bootstrap, {ORDERS: (1, {})})
    run.create_mirror([ORDERS], "--forward-writes")
    producer = PlainProducer(run.target)

    def has_problems():
        mirror, topics = run.described()
        expect(topics[ORDERS]["state"] not in ("FAILED", "DIVERGED"), f"the mirror has given up: {mirror}")
        return bool(mirror["problems"])

    for verb in ("promote", "revert"):
        for wrong in (run.target, other):
            wait_for("the end of all problems", lambda: not has_problems(), SECONDS)
            run.connection.write_text(f"bootstrap.servers={wrong.bootstrap}\n")
            wait_for("a problem", has_problems, SECONDS)
            producer.write(numbered(f"{verb} {wrong.bootstrap}", 10))
            watch(3, has_problems)
            equal(end_offset(other, ORDERS), 0, "the end in the other cluster")
            run.connection.write_text(run.source.client_properties())
            producer.finish()
        run.switch(verb, [ORDERS])
    producer.expect_stored_once(run.source)
    run.same_records([(ORDERS, 0)])


@scenario()
def a_missed_transaction_marker(run):
    """While Strom is down, the source deletes the marker of a transaction whose records Strom has copied."""
    create_topics(run.source.bootstrap, {ORDERS: (1, {})})
    producer = open_transaction(run.source.bootstrap, "open", ORDERS, [b"open"])
    producer.flush(SECONDS)
    run.create_mirror([ORDERS])

    def copied():
        return values_of(messages(run.target.bootstrap, ORDERS, isolation="read_uncommitted"))

    wait_for("the open transaction", copied, SECONDS)
    run.target.stop()
    producer.commit_transaction(SECONDS)
    wait_for("the marker", lambda: end_offset(run.source, ORDERS) == 2, SECONDS)
    later = numbered("later", 10)
    send(run.source.bootstrap, ORDERS, later)
    delete_records(run.source, ORDERS, 2)
    run.target.start()
    wait_for("the later records", lambda: copied() == later, SECONDS)
    run.expect_values(ORDERS, later)
    run.switch("promote", [ORDERS], "--force")


@scenario(round_trip_ms=50)
def a_distant_source(run):
    ledger, committed = "ledger", []
    create_topics(run.source.bootstrap, {ORDERS: (3, {}), ledger: (1, {})})
    run.create_mirror([ORDERS, ledger], "--forward-writes")
    clients = run.clients({ORDERS: 3}, GROUPS, RATE)
    clients.start_readers(run.source)
    clients.start_producers(run.target)
    clients.wait_for_readers()
    clients.start_readers(run.target)
    clients.stop_readers()
    clients.wait_for_all()
    run.switch("promote", [ORDERS, ledger])
    for turn in range(10):
        values, commits = numbered(turn, 5), turn % 3 > 0
        transaction(run.target.bootstrap, ledger, values, commits)
        committed += values if commits else []
    run.switch("revert", [ORDERS, ledger])
    clients.stop_readers()
    clients.wait_until_committed(run.source)
    clients.start_readers(run.source)
    clients.wait_for_all()
    verify(run, clients)
    run.expect_values(ledger, committed)


if __name__ == "__main__":
    main(
        __doc__, forwarding_below_min_isr, promotion_below_min_isr, a_killed_broker, a_hung_broker, a_fetch_quota,
        a_produce_quota, a_wrong_address, a_missed_transaction_marker, a_distant_source,
    )
