"""Tests transactions with librdkafka: isolation levels, fencing, timeouts and transactional offsets."""

import random
import threading
import time
from collections import Counter

from checks import check, equal, expect, main, wait_for
from confluent_kafka import ConsumerGroupTopicPartitions, IsolationLevel, KafkaError, KafkaException, TopicPartition
from processor import Processor
from target import REQUEST_SECONDS, Target, kafka_error, poll_messages


def begin_transaction(target, name, **settings):
    """Creates a transactional producer and begins a transaction."""
    producer = target.producer(transactional_id=target.name(name), **settings)
    producer.init_transactions(REQUEST_SECONDS)
    producer.begin_transaction()
    return producer


def write(target, producer, topic, values, partitions=1):
    """Distributes the values over the partitions, and waits until all are acknowledged."""
    records = [{"value": str(v).encode(), "partition": n % partitions} for n, v in enumerate(values)]
    target.send_ok(topic, records, producer)


def values(messages):
    return [m.value().decode() for m in messages]


def read_all(target, topic, partitions=1, isolation="read_committed"):
    return values(target.read_to_end(topic, partitions, isolation))


@check(quick=True)
def committed_is_read_and_aborted_is_not(target):
    topic = target.topic(partitions=3)
    producer = begin_transaction(target, "writer")
    for number, commit in enumerate((True, False, True, False, False, True)):
        if number:
            producer.begin_transaction()
        write(target, producer, topic, [f"{number}:{i}" for i in range(30)], partitions=3)
        (producer.commit_transaction if commit else producer.abort_transaction)(REQUEST_SECONDS)

    def wanted(numbers):
        return [f"{n}:{i}" for p in range(3) for n in numbers for i in range(p, 30, 3)]

    equal(read_all(target, topic, 3), wanted((0, 2, 5)), "read_committed")
    equal(read_all(target, topic, 3, "read_uncommitted"), wanted(range(6)), "read_uncommitted")
    for partition in range(3):
        equal(target.end_offset(topic, partition), 66, "the end offset: 60 records and 6 transaction markers")


@check(quick=True)
def an_open_transaction_holds_back_later_records(target):
    topic = target.topic()
    write(target, target.producer(), topic, ["before"])
    producer = begin_transaction(target, "writer")
    write(target, producer, topic, ["inside"])
    write(target, target.producer(), topic, ["after"])
    equal(target.latest(topic), 1, "the last stable offset")
    equal(target.latest(topic, IsolationLevel.READ_UNCOMMITTED), 3, "the high watermark")
    equal(read_all(target, topic), ["before"], "read_committed, with the transaction open")
    equal(read_all(target, topic, isolation="read_uncommitted"), ["before", "inside", "after"], "read_uncommitted")
    waiting = target.consumer(isolation_level="read_committed", fetch_wait_max_ms=20000, socket_timeout_ms=60000)
    waiting.assign([TopicPartition(topic, 0, 1)])
    expect(waiting.poll(2) is None, "the consumer returned a record of an open transaction")
    committed = time.monotonic()
    producer.commit_transaction(REQUEST_SECONDS)
    equal(values(poll_messages(waiting, 2)), ["inside", "after"], "the records after the commit")
    took = time.monotonic() - committed
    expect(took < 15, f"the waiting consumer got the records {took:.1f} s after the commit")
    equal(target.latest(topic), 4, "the last stable offset after the marker")


@check()
def transactions_of_several_producers_are_atomic(target):
    """Each transaction writes one record to each partition. A consumer must read all of them or none."""
    topic = target.topic(partitions=3)
    committed = [set() for _ in range(4)]

    def work(number):
        dice = random.Random(number)
        producer = begin_transaction(target, f"writer-{number}", linger_ms=0)
        for turn in range(25):
            if turn:
                producer.begin_transaction()
            name = f"{number}/{turn}"
            write(target, producer, topic, [name] * 3, partitions=3)
            if dice.random() < 0.6:
                producer.commit_transaction(REQUEST_SECONDS)
                committed[number].add(name)
            else:
                producer.abort_transaction(REQUEST_SECONDS)

    threads = [threading.Thread(target=work, args=(n,), daemon=True) for n in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(50)
        expect(not thread.is_alive(), "a producer has not finished")
    found = Counter(read_all(target, topic, 3))
    equal(found, Counter(dict.fromkeys(set().union(*committed), 3)), "records of each committed transaction")
    equal(len(read_all(target, topic, 3, "read_uncommitted")), 300, "records of all transactions")


@check(quick=True)
def a_second_instance_fences_the_first(target):
    topic = target.topic()
    first = begin_transaction(target, "writer")
    write(target, first, topic, ["aborted"])
    second = begin_transaction(target, "writer")
    equal(target.latest(topic), 2, "the last stable offset after the second instance has aborted the open transaction")
    write(target, second, topic, ["committed"])
    error = kafka_error(lambda: first.commit_transaction(REQUEST_SECONDS))
    expect(error.fatal() and error.code() == KafkaError._FENCED, f"the first instance got {error!r}")
    second.commit_transaction(REQUEST_SECONDS)
    equal(read_all(target, topic), ["committed"], "read_committed")


@check()
def a_fenced_instance_cannot_write(target):
    topic = target.topic()
    first = begin_transaction(target, "writer")
    write(target, first, topic, ["aborted"])
    second = begin_transaction(target, "writer")
    try:
        error = target.send(topic, [b"too late"], first)[0][0]
    except KafkaException as raised:  # librdkafka may report the error while it is still sending
        error = raised.args[0]
    expect(error is not None, "a record of the fenced instance was acknowledged")
    second.abort_transaction(REQUEST_SECONDS)
    equal(read_all(target, topic, isolation="read_uncommitted"), ["aborted"], "records in the log")


@check()
def an_abandoned_transaction_times_out(target):
    topic = target.topic()
    limits = {"transaction_timeout_ms": 3000, "message_timeout_ms": 3000}
    producer = begin_transaction(target, "writer", **limits)
    write(target, producer, topic, ["forgotten"])
    write(target, target.producer(), topic, ["later"])
    began = time.monotonic()
    equal(values(target.read(topic, 1)), ["later"], "read_committed after the timeout")
    took = time.monotonic() - began
    expect(1 < took < 20, f"the transaction was aborted after {took:.1f} s, with a timeout of 3 s")
    error = kafka_error(lambda: producer.commit_transaction(REQUEST_SECONDS))
    expect(error.fatal() or error.txn_requires_abort(), f"the late commit got {error!r}")
    equal(read_all(target, topic), ["later"], "read_committed after the late commit")
    again = begin_transaction(target, "writer", **limits)
    write(target, again, topic, ["in time"])
    again.commit_transaction(REQUEST_SECONDS)
    equal(read_all(target, topic), ["later", "in time"], "read_committed after a new instance")


@check()
def a_timeout_above_the_limit_is_rejected(target):
    producer = target.producer(transactional_id=target.name("writer"), transaction_timeout_ms=2_000_000_000)
    error = kafka_error(lambda: producer.init_transactions(REQUEST_SECONDS))
    equal(error.code(), KafkaError.INVALID_TRANSACTION_TIMEOUT, "the error")


@check()
def an_empty_transaction_ends(target):
    topic = target.topic()
    producer = begin_transaction(target, "writer")
    producer.commit_transaction(REQUEST_SECONDS)
    producer.begin_transaction()
    producer.abort_transaction(REQUEST_SECONDS)
    producer.begin_transaction()
    write(target, producer, topic, ["one"])
    producer.commit_transaction(REQUEST_SECONDS)
    equal(read_all(target, topic), ["one"], "read_committed")
    equal(target.end_offset(topic), 2, "the end offset: a record and a marker")


def offset_in(target, group, topic, stable=True):
    """Returns (offset, error) of the group for partition 0 from the admin client."""
    request = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, 0)])
    futures = target.admin.list_consumer_group_offsets([request], require_stable=stable, request_timeout=20)
    found = futures[group].result(REQUEST_SECONDS).topic_partitions[0]
    return found.offset, found.error and found.error.code()


@check(quick=True)
def offsets_of_an_open_transaction_are_unstable(target):
    topic, group = target.topic(), target.name("group")
    write(target, target.producer(), topic, range(10))
    reader = target.consumer(group)
    reader.subscribe([topic])
    poll_messages(reader, 10)
    reader.commit(offsets=[TopicPartition(topic, 0, 2)], asynchronous=False)
    producer = begin_transaction(target, "writer")
    for turn, (offset, commit, wanted) in enumerate(((5, False, 2), (7, True, 7))):
        if turn:
            producer.begin_transaction()
        before = offset_in(target, group, topic)
        offsets = [TopicPartition(topic, 0, offset)]
        producer.send_offsets_to_transaction(offsets, reader.consumer_group_metadata(), REQUEST_SECONDS)
        equal(offset_in(target, group, topic)[1], KafkaError.UNSTABLE_OFFSET_COMMIT, "the error during the transaction")
        equal(offset_in(target, group, topic, stable=False), before, "the offset without require_stable")
        found = []
        waiting = target.consumer(group, isolation_level="read_committed")
        request = threading.Thread(
            target=lambda: found.extend(waiting.committed([TopicPartition(topic, 0)], REQUEST_SECONDS)), daemon=True
        )
        request.start()
        request.join(1.5)
        expect(request.is_alive(), f"a consumer got the offsets {found} during the transaction")
        (producer.commit_transaction if commit else producer.abort_transaction)(REQUEST_SECONDS)
        request.join(REQUEST_SECONDS)
        equal([p.offset for p in found], [wanted], "the offset that the waiting consumer got after the transaction")
        equal(offset_in(target, group, topic), (wanted, None), "the stable offset")


@check()
def offsets_of_a_replaced_member_are_rejected(target):
    topic, group = target.topic(), target.name("group")
    write(target, target.producer(), topic, range(10))
    old = target.consumer(group)
    old.subscribe([topic])
    poll_messages(old, 10)
    metadata = old.consumer_group_metadata()
    old.close()
    new = target.consumer(group)
    new.subscribe([topic])
    poll_messages(new, 10)
    producer = begin_transaction(target, "writer")
    offsets = [TopicPartition(topic, 0, 10)]
    error = kafka_error(lambda: producer.send_offsets_to_transaction(offsets, metadata, REQUEST_SECONDS))
    expect(error.txn_requires_abort(), f"sending the offsets of the replaced member failed with {error!r}")
    producer.abort_transaction(REQUEST_SECONDS)
    producer.begin_transaction()
    producer.send_offsets_to_transaction(offsets, new.consumer_group_metadata(), REQUEST_SECONDS)
    producer.commit_transaction(REQUEST_SECONDS)
    # The commit succeeds before the group coordinator has written its marker.
    offset, _ = wait_for("a stable offset", lambda: (found := offset_in(target, group, topic))[1] is None and found)
    equal(offset, 10, "the offset that the current member sent")


@check(seconds=240, quick=True)
def consume_transform_produce_with_kills(target):
    """Two processes share the input and are killed during transactions. Each record must be transformed exactly
    once."""
    source, sink = target.topic("in", partitions=4), target.topic("out", partitions=3)
    group, producer, total = target.name("group"), target.producer(), 0

    def add_input(count=200):
        nonlocal total
        write(target, producer, source, range(total, total + count), partitions=4)
        total += count

    add_input(4000)
    processors = [Processor(target.bootstrap, group, source, sink, target.name(f"worker-{n}")) for n in range(2)]
    try:
        for round_ in range(4):
            killed = processors[round_ % 2]
            goal = (round_ + 1) * 600
            wait_for(f"{goal} records done", lambda: sum(p.committed() for p in processors) >= goal, 60)
            killed.kill_during_transaction(add_input)
            killed.start()
        wait_for("all input committed", lambda: lag(target, group, source, 4) == 0, 60)
    finally:
        for processor in processors:
            processor.end()
    found = Counter(read_all(target, sink, 3))
    wrong = {value: found[value] for value in {str(i * 2) for i in range(total)} | set(found) if found[value] != 1}
    equal(wrong, {}, "number of occurrences of records that should occur once")
    aborted = len(read_all(target, sink, 3, "read_uncommitted")) - total
    expect(aborted > 0, "the kills interrupted no transaction, so the check proves nothing")


def lag(target, group, topic, partitions):
    request = ConsumerGroupTopicPartitions(group, [TopicPartition(topic, p) for p in range(partitions)])
    found = target.admin.list_consumer_group_offsets([request])[group].result(REQUEST_SECONDS).topic_partitions
    return sum(target.end_offset(topic, p.partition) - max(p.offset, 0) for p in found)


if __name__ == "__main__":
    main(Target, __doc__)
