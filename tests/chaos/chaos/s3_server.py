"""A small S3 server with counters and faults. It needs only the standard library, and also runs on its own:

  python3 tests/chaos/chaos/s3_server.py [--port P] [--latency-ms 30] [--dir FOLDER]

It listens on 127.0.0.1, accepts any bucket and any credentials, and prints its address. `GET /?counters` returns the
counters as JSON. With --dir, the contents of objects are in files. Their names are always in memory only.
"""

import argparse
import bisect
import collections
import dataclasses
import datetime
import email.utils
import html
import http.server
import itertools
import json
import os
import pathlib
import random
import re
import signal
import sys
import tempfile
import threading
import time
import urllib.parse
from collections.abc import Callable, Iterable, Iterator
from typing import Any

# Requests with this access key are not counted, and have no latency and no faults.
OBSERVER = "observer"
CHUNK_BYTES = 1 << 20
ERRORS = {
    "slow-down": (503, "SlowDown"),
    "internal-error": (500, "InternalError"),
    "access-denied": (403, "AccessDenied"),
    "kms": (400, "KMS.ThrottlingException"),
    "unknown-error": (418, "SomethingNew"),
}
FAULTS = ["outage", "hang", "slow", "lost-answer", "error-in-200", "maintenance-page", *ERRORS]


@dataclasses.dataclass(frozen=True)
class Fault:
    """`kind` is one of FAULTS, and hits this share of the requests."""

    kind: str
    share: float = 1.0


class Content:
    """The bytes of an object or of a part. Copies share them, and a file is deleted with its last reference."""

    def __init__(self, chunks: Iterable[bytes], folder: pathlib.Path | None) -> None:
        self.data, self.path = b"", None
        if folder is None:
            self.data = b"".join(chunks)
            self.size = len(self.data)
            return
        descriptor, self.path = tempfile.mkstemp(dir=folder)
        with open(descriptor, "wb") as file:
            self.size = sum(map(file.write, chunks))

    def __del__(self) -> None:
        if self.path:
            os.unlink(self.path)


@dataclasses.dataclass(frozen=True)
class StoredObject:
    parts: tuple[Content, ...]
    modified: float = dataclasses.field(default_factory=time.time)
    etag: str = dataclasses.field(default_factory=lambda: f'"{os.urandom(16).hex()}"')

    @property
    def size(self) -> int:
        return sum(part.size for part in self.parts)

    def read(self) -> bytes:
        return b"".join(pathlib.Path(part.path).read_bytes() if part.path else part.data for part in self.parts)


Objects = dict[str, StoredObject]


class Bucket:
    """Objects by name, and the names in order."""

    def __init__(self, objects: Objects | None = None) -> None:
        self.objects = dict(objects or {})
        self.names = sorted(self.objects)

    def put(self, name: str, stored: StoredObject) -> None:
        if name not in self.objects:
            bisect.insort(self.names, name)
        self.objects[name] = stored

    def delete(self, name: str) -> None:
        if self.objects.pop(name, None):
            del self.names[bisect.bisect_left(self.names, name)]

    def entries(self, prefix: str, delimiter: str, after: str) -> Iterator[tuple[str, StoredObject | None]]:
        """Objects and common prefixes in order. A common prefix has no object."""
        at = max(bisect.bisect_left(self.names, prefix), bisect.bisect_right(self.names, after))
        while at < len(self.names) and (name := self.names[at]).startswith(prefix):
            end = name.find(delimiter, len(prefix)) if delimiter else -1
            if end < 0:
                yield name, self.objects[name]
                at += 1
                continue
            folder = name[: end + len(delimiter)]
            if folder != after:
                yield folder, None
            at = bisect.bisect_left(self.names, folder + chr(sys.maxunicode))


class S3Server(http.server.ThreadingHTTPServer):
    request_queue_size = 1024

    def __init__(self, port: int = 0, latency_s: float = 0.0, folder: pathlib.Path | None = None) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.latency_s, self.folder = latency_s, folder
        self.fault: Fault | None = None
        # Returns what listings show instead of a bucket's objects.
        self.wrong_listing: Callable[[Bucket], Bucket] | None = None
        # Gets the names that a request writes and those that it deletes, even if it fails or finds no object.
        self.on_change: Callable[[list[str], list[str]], None] | None = None
        self.lock = threading.Lock()
        self.buckets: collections.defaultdict[str, Bucket] = collections.defaultdict(Bucket)
        self.uploads: dict[str, dict[int, Content]] = {}
        self.counts: collections.Counter[str] = collections.Counter()

    def start(self) -> S3Server:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def close(self) -> None:
        self.fault = None
        self.shutdown()
        self.server_close()

    def handle_error(self, request: Any, client_address: Any) -> None:
        if not isinstance(sys.exception(), ConnectionError):  # clients are killed on purpose
            super().handle_error(request, client_address)

    def freeze(self, bucket: str, copy: str) -> None:
        """Copies a bucket as it is at this moment."""
        with self.lock:
            self.buckets[copy] = Bucket(self.buckets[bucket].objects)

    def objects(self, bucket: str) -> Objects:
        with self.lock:
            return dict(self.buckets[bucket].objects)

    def replace(self, bucket: str, name: str, old: StoredObject, new: StoredObject | None) -> None:
        """Replaces or deletes an object, unless a client has done that already."""
        with self.lock:
            if self.buckets[bucket].objects.get(name) is old:
                self.buckets[bucket].delete(name)
                if new:
                    self.buckets[bucket].put(name, new)

    def exchange(self, bucket: str, change: Callable[[Objects], Objects]) -> Objects:
        """Replaces all objects at once, and returns those that the bucket had."""
        with self.lock:
            before = self.buckets[bucket].objects
            self.buckets[bucket] = Bucket(change(before))
            return before

    def counters(self) -> collections.Counter[str]:
        """`requests`, `bytes_in` and `bytes_out`. By the innermost folder, also `requests.METHOD FOLDER` and `bytes_in.FOLDER`."""
        with self.lock:
            return self.counts.copy()


@dataclasses.dataclass
class Reply:
    status: int = 200
    body: bytes = b""
    headers: dict[str, str] = dataclasses.field(default_factory=dict)
    # An object and a range of it, instead of `body`.
    stored: StoredObject | None = None
    span: range = range(0)


def element(tag: str, *children: str, **texts: object) -> str:
    fields = "".join(f"<{name}>{html.escape(str(text), quote=False)}</{name}>" for name, text in texts.items())
    return f"<{tag}>{fields}{''.join(children)}</{tag}>"


def document(text: str, status: int = 200) -> Reply:
    return Reply(status, f'<?xml version="1.0" encoding="UTF-8"?>\n{text}'.encode(), {"Content-Type": "application/xml"})


def error(status: int, code: str) -> Reply:
    return document(element("Error", Code=code, Message=code), status)


def iso_time(seconds: float) -> str:
    return datetime.datetime.fromtimestamp(seconds, datetime.UTC).isoformat(timespec="milliseconds")[:-6] + "Z"


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: S3Server

    def log_message(self, *_: Any) -> None:
        pass

    def serve(self) -> None:
        path, _, query = self.path.partition("?")
        self.bucket, _, self.name = urllib.parse.unquote(path[1:]).partition("/")
        self.query = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
        is_upload = self.command == "PUT"
        self.content = Content(self.chunks(), self.server.folder if is_upload else None)
        if "counters" in self.query:
            stored = sum(len(bucket.objects) for bucket in list(self.server.buckets.values()))
            return self.send(Reply(body=json.dumps({**self.server.counters(), "objects": stored}).encode()))
        self.is_observer = f"Credential={OBSERVER}/" in self.headers.get("Authorization", "")
        if self.is_observer:
            return self.send(self.execute())
        self.report_change()
        reply = self.execute_with_faults()
        self.count(reply)
        del self.content
        if reply is None:
            self.close_connection = True
        else:
            self.send(reply)

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

    def chunks(self) -> Iterator[bytes]:
        left = int(self.headers.get("Content-Length", 0))
        while left:
            chunk = self.rfile.read(min(left, CHUNK_BYTES))
            if not chunk:
                raise ConnectionResetError
            left -= len(chunk)
            yield chunk

    def report_change(self) -> None:
        if not (on_change := self.server.on_change):
            return
        if "delete" in self.query:
            on_change([], self.names())
        elif self.command == "DELETE":
            on_change([], [self.name])
        elif self.command in {"PUT", "POST"}:
            on_change([self.name], [])

    def count(self, reply: Reply | None) -> None:
        folder = self.name.rpartition("/")[0].rpartition("/")[2]
        action = "LIST" if "list-type" in self.query else f"{self.command} {folder}".strip()
        sent = len(reply.body) + len(reply.span) if reply and self.command != "HEAD" else 0
        received = self.content.size if self.command == "PUT" else 0
        with self.server.lock:
            self.server.counts.update({
                "requests": 1, f"requests.{action}": 1, "bytes_out": sent,
                "bytes_in": received, f"bytes_in.{folder}": received,
            })

    def execute_with_faults(self) -> Reply | None:
        """Returns None if the connection breaks instead."""
        time.sleep(self.server.latency_s)
        fault = self.server.fault
        if fault is None or random.random() >= fault.share:
            return self.execute()
        if fault.kind in ERRORS:
            return error(*ERRORS[fault.kind])
        if fault.kind == "outage":
            return None
        if fault.kind == "maintenance-page":
            return Reply(200, b"<html><body><p>We are back soon.</p></body></html>", {"Content-Type": "text/html"})
        if fault.kind == "error-in-200" and (reply := self.error_in_200()):
            return reply
        if fault.kind == "slow":
            time.sleep(random.uniform(0.05, 0.5))
        # The request takes effect afterwards, even if its client has given up.
        while fault.kind == "hang" and self.server.fault is fault:
            time.sleep(0.2)
        reply = self.execute()
        return None if fault.kind == "lost-answer" else reply

    def error_in_200(self) -> Reply | None:
        """S3 does this only for copies, for the end of multipart uploads, and for the objects of a batch delete."""
        if "delete" in self.query:
            failed = (element("Error", Key=name, Code="InternalError", Message="Try again") for name in self.names())
            return document(element("DeleteResult", *failed))
        if "x-amz-copy-source" in self.headers or (self.command == "POST" and "uploadId" in self.query):
            return error(200, "InternalError")
        return None

    def names(self) -> list[str]:
        return [html.unescape(name) for name in re.findall("<Key>(.*?)</Key>", self.content.data.decode())]

    def execute(self) -> Reply:
        with self.server.lock:
            bucket = self.server.buckets[self.bucket]
            if "uploads" in self.query or "uploadId" in self.query:
                return self.multipart(bucket)
            if "delete" in self.query:
                names = self.names()
                for name in names:
                    bucket.delete(name)
                return document(element("DeleteResult", *(element("Deleted", Key=name) for name in names)))
            if not self.name:
                return self.listing(bucket) if self.command == "GET" else Reply()
            if self.command == "DELETE":
                bucket.delete(self.name)
                return Reply(204)
            return self.put(bucket) if self.command == "PUT" else self.get(bucket)

    def put(self, bucket: Bucket) -> Reply:
        if self.headers.get("If-None-Match") == "*" and self.name in bucket.objects:
            return error(412, "PreconditionFailed")
        if "x-amz-copy-source" not in self.headers:
            bucket.put(self.name, stored := StoredObject((self.content,)))
            return Reply(headers={"ETag": stored.etag})
        source_bucket, _, name = urllib.parse.unquote(self.headers["x-amz-copy-source"]).lstrip("/").partition("/")
        source = self.server.buckets[source_bucket].objects.get(name)
        if source is None:
            return error(404, "NoSuchKey")
        bucket.put(self.name, stored := StoredObject(source.parts))
        return document(element("CopyObjectResult", ETag=stored.etag, LastModified=iso_time(stored.modified)))

    def get(self, bucket: Bucket) -> Reply:
        stored = bucket.objects.get(self.name)
        if stored is None:
            return error(404, "NoSuchKey")
        size = stored.size
        headers = {"ETag": stored.etag, "Last-Modified": email.utils.formatdate(stored.modified, usegmt=True)}
        if "Range" not in self.headers:
            return Reply(200, b"", headers, stored, range(size))
        first, last = self.headers["Range"].removeprefix("bytes=").split("-")
        span = range(size)[int(first) : int(last or size) + 1] if first else range(size)[-int(last) :]
        if not span:
            return error(416, "InvalidRange")
        return Reply(206, b"", headers | {"Content-Range": f"bytes {span[0]}-{span[-1]}/{size}"}, stored, span)

    def listing(self, bucket: Bucket) -> Reply:
        if (wrong_listing := self.server.wrong_listing) and not self.is_observer:
            bucket = wrong_listing(bucket)
        after = self.query.get("continuation-token") or self.query.get("start-after", "")
        limit = min(int(self.query.get("max-keys", 1000)), 1000)
        entries = bucket.entries(self.query.get("prefix", ""), self.query.get("delimiter", ""), after)
        page = list(itertools.islice(entries, limit))
        is_truncated = bool(page) and next(entries, None) is not None
        objects = [
            element("Contents", Key=name, Size=stored.size, LastModified=iso_time(stored.modified), ETag=stored.etag)
            for name, stored in page if stored
        ]
        folders = [element("CommonPrefixes", Prefix=name) for name, stored in page if not stored]
        more = {"NextContinuationToken": page[-1][0]} if is_truncated else {}
        return document(element("ListBucketResult", *objects, *folders, IsTruncated=str(is_truncated).lower(), **more))

    def multipart(self, bucket: Bucket) -> Reply:
        uploads = self.server.uploads
        if "uploads" in self.query:
            uploads[upload := os.urandom(16).hex()] = {}
            return document(element("InitiateMultipartUploadResult", Bucket=self.bucket, Key=self.name, UploadId=upload))
        if (upload := self.query["uploadId"]) not in uploads:
            return error(404, "NoSuchUpload")
        if self.command == "PUT":
            uploads[upload][int(self.query["partNumber"])] = self.content
            return Reply(headers={"ETag": f'"{self.query["partNumber"]}"'})
        if self.command == "DELETE":
            del uploads[upload]
            return Reply(204)
        numbers = [int(number) for number in re.findall(rb"<PartNumber>(\d+)<", self.content.data)]
        if not set(numbers) <= uploads[upload].keys():
            return error(400, "InvalidPart")
        parts = uploads.pop(upload)
        bucket.put(self.name, stored := StoredObject(tuple(parts[number] for number in numbers)))
        return document(element("CompleteMultipartUploadResult", Bucket=self.bucket, Key=self.name, ETag=stored.etag))

    def send(self, reply: Reply) -> None:
        self.send_response_only(reply.status)
        for name, value in {**reply.headers, "Content-Length": str(len(reply.body) + len(reply.span))}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "HEAD":
            return
        if reply.body:
            self.wfile.write(reply.body)
        start = 0
        for part in reply.stored.parts if reply.stored else ():
            first, end = max(reply.span.start - start, 0), min(reply.span.stop - start, part.size)
            start += part.size
            if first < end and part.path:
                with open(part.path, "rb") as file:
                    self.connection.sendfile(file, first, end - first)
            elif first < end:
                self.wfile.write(memoryview(part.data)[first:end])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--port", type=int, default=0, help="port on 127.0.0.1 (default: a free one)")
    parser.add_argument("--latency-ms", type=float, default=0.0, help="time that is added to each request")
    parser.add_argument("--dir", type=pathlib.Path, help="folder for the contents of objects (default: memory)")
    options = parser.parse_args()
    server = S3Server(options.port, options.latency_ms / 1000, options.dir)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    print(server.endpoint, flush=True)
    try:
        server.serve_forever()
    finally:
        server.buckets.clear()  # deletes the files


if __name__ == "__main__":
    main()
