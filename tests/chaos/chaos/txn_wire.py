"""A transactional producer that sends single requests, so that a test can delay one of them."""

import collections

from harness import wire

ADD_PARTITIONS_TO_TXN, END_TXN = 24, 26
TRANSACTIONAL = 0x10
# The coordinator is loading, unavailable or has moved, or is still completing the previous transaction.
RETRIABLE = {14, 15, 16, 51}


def compact(data: str | bytes) -> bytes:
    """Encodes a compact string or bytes."""
    data = data.encode() if isinstance(data, str) else data
    return wire.uvarint(len(data) + 1) + data


def one(item: bytes) -> bytes:
    """Encodes a compact array with one item."""
    return wire.uvarint(2) + item


class Producer:
    """A client that supports KIP-890: each transaction has its own epoch, and produce requests add partitions
    implicitly."""

    def __init__(self, address: str, name: str) -> None:
        self.connection, self.name = wire.Connection(address), name
        self.id, self.epoch = -1, -1
        self.sequences: collections.Counter[int] = collections.Counter()

    def init(self) -> int:
        """Gets the producer's id and epoch. Returns the error code."""
        body = compact(self.name) + wire.i32(60_000) + wire.i64(-1) + wire.i16(-1) + b"\0"
        reply = self.connection.request(wire.INIT_PRODUCER_ID, 5, body, flexible=True)
        reply.take(5)  # tagged fields of the header, throttle time
        error, self.id, self.epoch = reply.i16(), reply.i64(), reply.i16()
        return error

    def batch(self, partition: int, value: str) -> bytes:
        return wire.batch(
            [value.encode()], attributes=TRANSACTIONAL, producer_id=self.id, producer_epoch=self.epoch,
            sequence=self.sequences[partition],
        )

    def produce(self, topic: str, partition: int, value: str) -> tuple[int, int]:
        """Returns (error code, offset)."""
        records = wire.i32(partition) + compact(self.batch(partition, value)) + b"\0"
        body = compact(self.name) + wire.i16(-1) + wire.i32(10_000) + one(compact(topic) + one(records) + b"\0") + b"\0"
        reply = self.connection.request(wire.PRODUCE, 12, body, flexible=True)
        reply.take(1 + 1 + len(compact(topic)) + 1 + 4)  # fields before the error code: tags, topics, name, partitions, index
        error, offset = reply.i16(), reply.i64()
        self.sequences[partition] += error == 0
        return error, offset

    def end_request(self, commit: bool) -> bytes:
        """Returns the body of the EndTxn request for the current transaction."""
        return compact(self.name) + wire.i64(self.id) + wire.i16(self.epoch) + wire.i8(commit) + b"\0"

    def send_end(self, body: bytes, connection: wire.Connection | None = None) -> int:
        """Sends an EndTxn request and returns the error code. Uses the producer id and epoch in the response from
        then on, unless the request used another connection."""
        reply = (connection or self.connection).request(END_TXN, 5, body, flexible=True)
        reply.take(5)
        error, identity = reply.i16(), (reply.i64(), reply.i16())
        if not error and connection is None:
            (self.id, self.epoch), self.sequences = identity, collections.Counter()
        return error


class OlderProducer(Producer):
    """A client of Kafka's older transaction protocol, whose EndTxn requests do not identify the transaction."""

    def produce(self, topic: str, partition: int, value: str) -> tuple[int, int]:
        identity = wire.string(self.name) + wire.i64(self.id) + wire.i16(self.epoch)
        topics = wire.array([wire.string(topic) + wire.array([wire.i32(partition)])])
        reply = self.connection.request(ADD_PARTITIONS_TO_TXN, 2, identity + topics)
        reply.take(4 + 4 + len(wire.string(topic)) + 4 + 4)  # fields before the error code: throttle time, topics, name, partitions, index
        if error := reply.i16():
            return error, -1
        records = self.batch(partition, value)
        error, offset = wire.produce(self.connection, topic, records, partition, transactional_id=self.name)
        self.sequences[partition] += error == 0
        return error, offset

    def end_request(self, commit: bool) -> bytes:
        return wire.string(self.name) + wire.i64(self.id) + wire.i16(self.epoch) + wire.i8(commit)

    def send_end(self, body: bytes, connection: wire.Connection | None = None) -> int:
        reply = (connection or self.connection).request(END_TXN, 2, body)
        reply.take(4)
        return reply.i16()
