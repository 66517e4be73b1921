"""Administrative requests and reads of whole logs, on the wire. Unlike a library, it sends each request exactly
once, and shows the offsets and the aborted transactions of a log."""

import dataclasses
import struct
from collections.abc import Iterator

from chaos.txn_wire import compact, one
from harness import wire
from harness.wire import array, i8, i16, i32, i64, string

DELETE_TOPICS, DELETE_RECORDS, ALTER_PARTITION_REASSIGNMENTS = 20, 21, 45
OFFSET_OUT_OF_RANGE, UNKNOWN_TOPIC, LEADER_NOT_AVAILABLE, NOT_ENOUGH_REPLICAS, TOPIC_ALREADY_EXISTS = 1, 3, 5, 19, 36
INVALID_RECORD = 87
EARLIEST_LOCAL = -4
TOPIC, BROKER, GROUP = 2, 4, 32
TRANSACTIONAL, CONTROL = 0x10, 0x20
TIMEOUT_MS = 10_000


class Refused(Exception):
    """The answer has an error code."""

    def __init__(self, code: int, message: str | None = None) -> None:
        super().__init__(f"error code {code}" + (f": {message}" if message else ""))
        self.code = code


# What a request may raise while faults are injected.
FAILURES = (Refused, OSError, wire.Closed)


def expect_success(code: int, message: str | None = None) -> None:
    if code:
        raise Refused(code, message)


@dataclasses.dataclass
class Placement:
    leader: int
    replicas: list[int]
    in_sync: list[int]


@dataclasses.dataclass
class Entry:
    """A record in a log. `id` is its header, and `is_visible` whether a read_committed consumer gets it."""

    offset: int
    id: int
    key: bytes | None
    value: bytes | None
    is_visible: bool = True
    headers: dict[bytes, bytes | None] = dataclasses.field(default_factory=dict)
    timestamp: int = dataclasses.field(default=0, compare=False)


@dataclasses.dataclass
class Log:
    start: int
    end: int
    entries: list[Entry]


class Client:
    """Stays with one gateway until that refuses a connection."""

    def __init__(self, *addresses: str) -> None:
        self.address, self.addresses = addresses[0], addresses

    def _open(self) -> wire.Connection:
        for other in [address for address in self.addresses if address != self.address]:
            try:
                return wire.Connection(self.address, TIMEOUT_MS / 1000 + 5)
            except ConnectionRefusedError:
                self.address = other
        return wire.Connection(self.address, TIMEOUT_MS / 1000 + 5)

    def request(self, key: int, version: int, body: bytes, flexible: bool = False) -> wire.Reader:
        with self._open() as connection:
            return connection.request(key, version, body, flexible)

    def broker_ids(self) -> set[int]:
        """The brokers that are not fenced."""
        reply = self.request(wire.METADATA, 1, array([]))
        return {broker[0] for broker in reply.array(lambda: (reply.i32(), reply.string(), reply.i32(), reply.string()))}

    def placements(self) -> dict[tuple[str, int], Placement]:
        """All partitions of the cluster."""
        reply, found = self.request(wire.METADATA, 1, array(None)), {}
        reply.array(lambda: (reply.i32(), reply.string(), reply.i32(), reply.string()))
        reply.i32()
        for _ in range(reply.i32()):
            _, name, _ = reply.i16(), reply.string(), reply.i8()
            for _ in range(reply.i32()):
                _, partition = reply.i16(), reply.i32()
                found[name, partition] = Placement(reply.i32(), reply.array(reply.i32), reply.array(reply.i32))
        return found

    def create_topic(self, name: str, partitions: int, replicas: int, config: dict[str, str]) -> None:
        configs = array([string(key) + string(value) for key, value in config.items()])
        topic = string(name) + i32(partitions) + i16(replicas) + array([]) + configs
        reply = self.request(wire.CREATE_TOPICS, 4, array([topic]) + i32(TIMEOUT_MS) + i8(0))
        reply.take(8 + len(string(name)))
        expect_success(reply.i16(), reply.string())

    def delete_topic(self, name: str) -> None:
        reply = self.request(DELETE_TOPICS, 1, array([string(name)]) + i32(TIMEOUT_MS))
        reply.take(8 + len(string(name)))
        expect_success(reply.i16())

    def configure(self, kind: int, name: str, config: dict[str, str | None]) -> None:
        """None removes a key."""
        configs = array([string(key) + i8(value is None) + string(value) for key, value in config.items()])
        reply = self.request(wire.INCREMENTAL_ALTER_CONFIGS, 0, array([i8(kind) + string(name) + configs]) + i8(0))
        reply.take(8)
        expect_success(reply.i16(), reply.string())

    def describe(self, kind: int, name: str, keys: list[str]) -> dict[str, str | None]:
        resource = i8(kind) + string(name) + array([string(key) for key in keys])
        reply = self.request(wire.DESCRIBE_CONFIGS, 1, array([resource]) + i8(0))
        reply.take(8)
        expect_success(reply.i16(), reply.string())
        reply.take(1 + len(string(name)))
        return {entry[0]: entry[1] for entry in reply.array(lambda: (reply.string(), reply.string(), reply.take(7)))}

    def elect_preferred_leader(self, topic: str, partition: int) -> None:
        self.request(wire.ELECT_LEADERS, 0, array([string(topic) + array([i32(partition)])]) + i32(TIMEOUT_MS))

    def elect_unclean_leader(self, topic: str, partition: int) -> None:
        self.request(wire.ELECT_LEADERS, 1, i8(1) + array([string(topic) + array([i32(partition)])]) + i32(TIMEOUT_MS))

    def delete_records(self, topic: str, partition: int, offset: int) -> None:
        topics = array([string(topic) + array([i32(partition) + i64(offset)])])
        reply = self.request(DELETE_RECORDS, 1, topics + i32(TIMEOUT_MS))
        reply.take(8 + len(string(topic)) + 16)
        expect_success(reply.i16())

    def reassign(self, topic: str, partition: int, replicas: list[int]) -> None:
        brokers = wire.uvarint(len(replicas) + 1) + b"".join(map(i32, replicas))
        body = i32(TIMEOUT_MS) + one(compact(topic) + one(i32(partition) + brokers + b"\0") + b"\0") + b"\0"
        reply = self.request(ALTER_PARTITION_REASSIGNMENTS, 0, body, flexible=True)
        reply.take(5)
        expect_success(reply.i16())
        reply.take(max(reply.i8() - 1, 0) + 1 + len(compact(topic)) + 1 + 4)  # message, topics, name, partitions, index
        expect_success(reply.i16())

    def produce(self, topic: str, partition: int, record_id: int, key: bytes, value: bytes | None) -> int:
        """Writes one record with acks=all, and returns its offset."""
        reply = self.request(wire.PRODUCE, 7, produce_body(topic, partition, record_id, key, value))
        _, _, code, offset = wire.decode_produce(reply)[0]
        expect_success(code)
        return offset

    def commit(self, group: str, topic: str, partition: int, offset: int) -> None:
        """Commits an offset for a group without members."""
        topics = array([string(topic) + array([i32(partition) + i64(offset) + string("")])])
        reply = self.request(wire.OFFSET_COMMIT, 2, string(group) + i32(-1) + string("") + i64(-1) + topics)
        reply.take(4 + len(string(topic)) + 8)
        expect_success(reply.i16())

    def committed(self, group: str, topic: str, partition: int) -> int:
        """The committed offset, or -1."""
        reply = self.request(wire.OFFSET_FETCH, 1, string(group) + array([string(topic) + array([i32(partition)])]))
        reply.take(4 + len(string(topic)) + 8)
        offset, _ = reply.i64(), reply.string()
        expect_success(reply.i16())
        return offset

    def offset(self, topic: str, partition: int, timestamp: int = -1, is_stable: bool = False) -> int:
        """The end of a log, its last stable offset, or with the timestamp -2 its start."""
        topics = array([string(topic) + array([i32(partition) + i64(timestamp)])])
        reply = self.request(wire.LIST_OFFSETS, 2, i32(-1) + i8(is_stable) + topics)
        reply.take(8 + len(string(topic)) + 8)
        expect_success(reply.i16())
        reply.i64()
        return reply.i64()

    def local_start(self, topic: str, partition: int) -> int:
        """The first offset on the leader's disk."""
        topics = one(compact(topic) + one(i32(partition) + i32(-1) + i64(EARLIEST_LOCAL) + b"\0") + b"\0")
        reply = self.request(wire.LIST_OFFSETS, 8, i32(-1) + i8(0) + topics + b"\0", flexible=True)
        reply.take(5 + 1 + len(compact(topic)) + 1 + 4)  # tags and throttle time, topics, name, partitions, index
        expect_success(reply.i16())
        reply.i64()
        return reply.i64()

    def try_fetch(self, topic: str, partition: int, offset: int) -> None:
        """Fetches without waiting for records, and without a leader epoch."""
        body = wire.fetch_body(topic, [(partition, offset)], max_wait_ms=0, partition_max_bytes=1)
        code, _, partitions = wire.decode_fetch(self.request(wire.FETCH, 7, body))
        expect_success(code or partitions[0][2])

    def read(self, topic: str, partition: int) -> Log:
        """Reads a log up to its last stable offset, and applies the rules of a read_committed consumer. The
        leader reports that offset. A fetch may come from a follower, whose high watermark is older."""
        log = Log(self.offset(topic, partition, -2), self.offset(topic, partition, is_stable=True), [])
        position, empty_answers = log.start, 0
        with self.connect() as connection:
            while position < log.end:
                before = position
                aborted, data = self.fetch(connection, topic, partition, position)
                for position, entries in batches(data, aborted):  # noqa: B007 the last position is used
                    log.entries += [entry for entry in entries if before <= entry.offset < log.end]
                # Records from the object store or from a follower may need several requests.
                empty_answers = 0 if position > before else empty_answers + 1
                if empty_answers > 20:
                    raise TimeoutError(f"no records at offset {position}, although the log ends at {log.end}")
        return log

    def connect(self) -> wire.Connection:
        """The connection for the fetches of one read."""
        return self._open()

    def fetch(self, connection: wire.Connection, topic: str, partition: int, offset: int) -> tuple[list[tuple[int, int]], bytes]:
        """Returns the aborted transactions as (producer id, first offset), and the batches."""
        topics = array([string(topic) + array([i32(partition) + i64(offset) + i32(4 << 20)])])
        reply = connection.request(wire.FETCH, 4, i32(-1) + i32(500) + i32(1) + i32(4 << 20) + i8(1) + topics)
        reply.take(8 + len(string(topic)) + 8)
        expect_success(reply.i16())
        reply.take(16)
        return reply.array(lambda: (reply.i64(), reply.i64())), reply.blob() or b""


def produce_body(topic: str, partition: int, record_id: int, key: bytes, value: bytes | None, acks: int = -1) -> bytes:
    batch = wire.batch(payload=wire.record(0, key, value, [(b"id", str(record_id).encode())]))
    return wire.produce_body([(topic, [(partition, batch)])], acks)


def batches(data: bytes, aborted: list[tuple[int, int]]) -> Iterator[tuple[int, list[Entry]]]:
    """The offset after each uncompressed batch, and its records."""
    waiting, aborting, at = sorted(aborted, key=lambda pair: -pair[1]), set(), 0
    while at + 61 <= len(data):
        base, length, attributes, last_delta, timestamp, producer, count = struct.unpack_from(">qi9xhiq8xq6xi", data, at)
        if at + 12 + length > len(data):
            return
        reader = wire.Reader(data[at + 61 : at + 12 + length])
        entries = [entry_of(reader, base, timestamp) for _ in range(count)]
        at += 12 + length
        while waiting and waiting[-1][1] <= base + last_delta:
            aborting.add(waiting.pop()[0])
        if attributes & CONTROL:
            if entries and entries[0].key == bytes(4):  # an abort marker
                aborting.discard(producer)
            entries = []
        for entry in entries:
            entry.is_visible = not (attributes & TRANSACTIONAL and producer in aborting)
        yield base + last_delta + 1, entries


def entry_of(reader: wire.Reader, base: int, base_timestamp: int) -> Entry:
    def varint() -> int:
        number, shift = 0, 0
        while (byte := reader.take(1)[0]) & 0x80:
            number, shift = number | (byte & 0x7F) << shift, shift + 7
        number |= byte << shift
        return number >> 1 ^ -(number & 1)

    def field() -> bytes | None:
        return None if (length := varint()) < 0 else reader.take(length)

    _, _, delay, delta, key, value = varint(), reader.i8(), varint(), varint(), field(), field()
    headers = {field() or b"": field() for _ in range(varint())}
    return Entry(base + delta, int(headers.get(b"id") or -1), key, value, headers=headers, timestamp=base_timestamp + delay)
