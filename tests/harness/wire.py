"""Encodes requests and record batches without a client library, to send requests that no library would send."""

import socket
import struct
import time
from collections.abc import Callable, Sequence
from typing import Any

PRODUCE, FETCH, LIST_OFFSETS, METADATA = 0, 1, 2, 3
OFFSET_COMMIT, OFFSET_FETCH, FIND_COORDINATOR, JOIN_GROUP, HEARTBEAT = 8, 9, 10, 11, 12
LEAVE_GROUP, SYNC_GROUP, API_VERSIONS, CREATE_TOPICS, INIT_PRODUCER_ID = 13, 14, 18, 19, 22
DESCRIBE_CONFIGS, INCREMENTAL_ALTER_CONFIGS, ELECT_LEADERS = 32, 44, 43

Headers = Sequence[tuple[bytes, bytes | None]]
TopicRecords = Sequence[tuple[str, Sequence[tuple[int, bytes | None]]]]


class Closed(Exception):
    """The server closed the connection instead of responding."""


def i8(n: int) -> bytes:
    return struct.pack(">b", n)


def i16(n: int) -> bytes:
    return struct.pack(">h", n)


def i32(n: int) -> bytes:
    return struct.pack(">i", n)


def i64(n: int) -> bytes:
    return struct.pack(">q", n)


def string(text: str | bytes | None) -> bytes:
    if text is None:
        return i16(-1)
    data = text if isinstance(text, bytes) else text.encode()
    return i16(len(data)) + data


def blob(data: bytes | None) -> bytes:
    return i32(-1) if data is None else i32(len(data)) + data


def array(items: Sequence[bytes] | None) -> bytes:
    return i32(-1) if items is None else i32(len(items)) + b"".join(items)


def uvarint(n: int) -> bytes:
    out = bytearray()
    while n >= 0x80:
        out.append(n & 0x7F | 0x80)
        n >>= 7
    out.append(n)
    return bytes(out)


def varint(n: int) -> bytes:
    return uvarint((n << 1) ^ (n >> 63) if n >= 0 else ((-n) << 1) - 1)


class Reader:
    """Reads the fields of a response in order."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.at = 0

    def take(self, count: int) -> bytes:
        part = self.data[self.at : self.at + count]
        if len(part) < count:
            raise EOFError(f"the response has {len(self.data)} bytes, but {count} bytes are expected at offset {self.at}")
        self.at += count
        return part

    def _number(self, form: str, size: int) -> int:
        return int(struct.unpack(form, self.take(size))[0])

    def i8(self) -> int:
        return self._number(">b", 1)

    def i16(self) -> int:
        return self._number(">h", 2)

    def i32(self) -> int:
        return self._number(">i", 4)

    def i64(self) -> int:
        return self._number(">q", 8)

    def string(self) -> str | None:
        length = self.i16()
        return None if length < 0 else self.take(length).decode()

    def blob(self) -> bytes | None:
        length = self.i32()
        return None if length < 0 else self.take(length)

    def array[T](self, item: Callable[[], T]) -> list[T]:
        return [item() for _ in range(self.i32())]


class Connection:
    """A connection to a server. Requests use the non-flexible encoding (header version 1), unless the caller passes a whole
    frame."""

    def __init__(self, bootstrap: str, timeout: float = 15) -> None:
        host, port = bootstrap.split(",")[0].rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout)
        self.socket.settimeout(timeout)
        self.correlation = 0

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()

    def send_raw(self, data: bytes) -> None:
        try:
            self.socket.sendall(data)
        except (BrokenPipeError, ConnectionResetError):
            raise Closed() from None

    def send_frame(self, payload: bytes) -> None:
        self.send_raw(i32(len(payload)) + payload)

    def header(self, key: int, version: int, client: bytes = b"wire", flexible: bool = False) -> bytes:
        self.correlation += 1
        return i16(key) + i16(version) + i32(self.correlation) + string(client) + (b"\0" if flexible else b"")

    def _receive(self, count: int) -> bytes:
        parts = bytearray()
        while len(parts) < count:
            try:
                part = self.socket.recv(min(count - len(parts), 1 << 20))
            except (ConnectionResetError, BrokenPipeError):
                part = b""
            if not part:
                raise Closed()
            parts += part
        return bytes(parts)

    def receive(self) -> tuple[int, bytes]:
        """Returns the next response as (correlation id, body). Raises Closed if the server closes the connection, and
        TimeoutError if there is no response."""
        size = struct.unpack(">i", self._receive(4))[0]
        payload = self._receive(size)
        return struct.unpack(">i", payload[:4])[0], payload[4:]

    def request(self, key: int, version: int, body: bytes, flexible: bool = False) -> Reader:
        self.send_frame(self.header(key, version, flexible=flexible) + body)
        correlation, rest = self.receive()
        if correlation != self.correlation:
            raise AssertionError(f"response with correlation id {correlation}, expected {self.correlation}")
        return Reader(rest)


def api_versions(bootstrap: str) -> dict[int, tuple[int, int]]:
    """Returns {API key: (oldest, newest version)} from ApiVersions."""
    with Connection(bootstrap) as connection:
        reply = connection.request(API_VERSIONS, 0, b"")
        error = reply.i16()
        if error:
            raise AssertionError(f"ApiVersions returned the error {error}")
        return {k: (low, high) for k, low, high in reply.array(lambda: (reply.i16(), reply.i16(), reply.i16()))}


def _crc_table() -> list[int]:
    table = []
    for byte in range(256):
        for _ in range(8):
            byte = byte >> 1 ^ 0x82F63B78 if byte & 1 else byte >> 1
        table.append(byte)
    return table


_CRC = _crc_table()


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc = crc >> 8 ^ _CRC[(crc ^ byte) & 0xFF]
    return crc ^ 0xFFFFFFFF


def record(delta: int, key: bytes | None, value: bytes | None, headers: Headers = (), timestamp_delta: int = 0) -> bytes:
    def field(data: bytes | None) -> bytes:
        return varint(-1) if data is None else varint(len(data)) + data

    body = i8(0) + varint(timestamp_delta) + varint(delta) + field(key) + field(value) + varint(len(headers))
    for name, data in headers:
        body += field(name) + field(data)
    return varint(len(body)) + body


def batch(values: Sequence[bytes | None] = (b"value",), **over: Any) -> bytes:
    """Encodes a v2 batch of records with keys. `over` replaces any field, also with invalid values. `payload` replaces
    the bytes after the header, for example with compressed records. The CRC is correct unless it is given."""
    now = over.get("timestamp", int(time.time() * 1000))
    payload = over.get("payload", b"".join(record(i, b"key", v) for i, v in enumerate(values)))
    count = over.get("count", len(values))
    checked: bytes = (
        i16(over.get("attributes", 0))
        + i32(over.get("last_offset_delta", count - 1))
        + i64(now)
        + i64(over.get("max_timestamp", now))
        + i64(over.get("producer_id", -1))
        + i16(over.get("producer_epoch", -1))
        + i32(over.get("sequence", -1))
        + i32(count)
        + payload
    )
    after_length = i32(-1) + struct.pack(">B", over.get("magic", 2)) + struct.pack(">I", over.get("crc", crc32c(checked)))
    length = over.get("length", len(after_length) + len(checked))
    return i64(over.get("base_offset", 0)) + i32(length) + after_length + checked


def produce_body(partitions: TopicRecords, acks: int = -1, transactional_id: str | None = None, timeout_ms: int = 5000) -> bytes:
    """Encodes the body of Produce v3-8. `partitions` is a list of (topic, [(partition, records)])."""
    topics = [
        string(topic) + array([i32(p) + blob(records) for p, records in parts]) for topic, parts in partitions
    ]
    return string(transactional_id) + i16(acks) + i32(timeout_ms) + array(topics)


def produce(connection: Connection, topic: str, records: bytes | None, partition: int = 0, **more: Any) -> tuple[int, int]:
    """Produces to one partition with v7. Returns (error, base offset)."""
    reply = connection.request(PRODUCE, 7, produce_body([(topic, [(partition, records)])], **more))
    answers = decode_produce(reply)
    return answers[0][2:]


def decode_produce(reply: Reader) -> list[tuple[str | None, int, int, int]]:
    """Decodes a Produce v7 response to [(topic, partition, error, base offset)]."""
    found = []
    for _ in range(reply.i32()):
        topic = reply.string()
        for _ in range(reply.i32()):
            partition, error, base, _, _ = reply.i32(), reply.i16(), reply.i64(), reply.i64(), reply.i64()
            found.append((topic, partition, error, base))
    return found


def fetch_body(topic: str | None, parts: Sequence[tuple[int, int]], **over: int) -> bytes:
    """Encodes the body of Fetch v7-10 for [(partition, offset)] of one topic. From v9 on, it contains the leader
    epoch."""
    version = over.get("version", 7)
    epoch = i32(-1) if version >= 9 else b""
    partition_bytes = i32(over.get("partition_max_bytes", 1 << 20))
    items = [i32(p) + epoch + i64(offset) + i64(-1) + partition_bytes for p, offset in parts]
    body = (
        i32(over.get("replica_id", -1))
        + i32(over.get("max_wait_ms", 100))
        + i32(over.get("min_bytes", 1))
        + i32(over.get("max_bytes", 50 << 20))
        + i8(0)
        + i32(over.get("session_id", 0))
        + i32(over.get("session_epoch", -1))
    )
    return body + array([string(topic) + array(items)] if topic else []) + array([])


def decode_fetch(reply: Reader) -> tuple[int, int, list[tuple[str | None, int, int, int, bytes]]]:
    """Decodes a Fetch v7-10 response to (error, session id, [(topic, partition, error, high watermark, records)])."""
    reply.i32()
    error, session, found = reply.i16(), reply.i32(), []
    for _ in range(reply.i32()):
        topic = reply.string()
        for _ in range(reply.i32()):
            partition, code, high, _, _ = reply.i32(), reply.i16(), reply.i64(), reply.i64(), reply.i64()
            for _ in range(max(0, reply.i32())):
                reply.take(16)
            found.append((topic, partition, code, high, reply.blob() or b""))
    return error, session, found


def end_offset(connection: Connection, topic: str, partition: int = 0) -> int:
    """Returns the latest offset, with ListOffsets v1."""
    body = i32(-1) + array([string(topic) + array([i32(partition) + i64(-1)])])
    reply = connection.request(LIST_OFFSETS, 1, body)
    reply.i32()
    reply.string()
    reply.i32()
    reply.i32()
    error, _, offset = reply.i16(), reply.i64(), reply.i64()
    if error:
        raise AssertionError(f"ListOffsets of {topic}[{partition}] returned the error {error}")
    return offset
