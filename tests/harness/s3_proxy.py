"""An HTTP proxy in front of an S3 server that counts requests, and disturbs the first attempt at each of them."""

import asyncio
import collections
import enum
import threading

BUSY = (503, "SlowDown")
SLICES = 10
SLICE_PAUSE_S = 0.02


class Fault(enum.Enum):
    BUSY = "answers 503"
    LOST_REQUEST = "closes the connection during the request"
    LOST_ANSWER = "closes the connection before the answer"
    CUT_ANSWER = "closes the connection during the answer"
    SLOW = "sends the answer slowly"


class Proxy:
    """Listens on `port`, which the kernel chooses, on 127.0.0.1. It ends with the process."""

    def __init__(self, server_port: int, fault: Fault | None = None) -> None:
        self.server_port = server_port
        self.fault = fault
        self.port = 0
        # The status and the error code with which all requests are answered, if any.
        self.refusal: tuple[int, str] | None = None
        # The same for all requests that read a range of an object.
        self.range_refusal: tuple[int, str] | None = None
        # By HTTP method.
        self.requests: collections.Counter[str] = collections.Counter()
        self.disturbed: set[str] = set()
        started = threading.Event()
        threading.Thread(target=lambda: asyncio.run(self.serve(started)), daemon=True).start()
        if not started.wait(10):
            raise RuntimeError("the proxy did not start")

    async def serve(self, started: threading.Event) -> None:
        server = await asyncio.start_server(self.handle, "127.0.0.1", 0)
        self.port = server.sockets[0].getsockname()[1]
        started.set()
        await server.serve_forever()

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await self.answer(reader, writer)
        except (asyncio.IncompleteReadError, ConnectionError):
            pass
        finally:
            writer.close()

    async def answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serves one request of a connection."""
        head = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1")
        request, *headers = head.rstrip().split("\r\n")
        self.requests[request.split()[0]] += 1
        lengths = [header.split(":")[1] for header in headers if header.lower().startswith("content-length:")]
        length = int(lengths[0]) if lengths else 0
        fault = self.fault if request not in self.disturbed else None
        self.disturbed.add(request)
        if fault is Fault.LOST_REQUEST:
            await reader.readexactly(length // 2)
            return
        body = await reader.readexactly(length)
        refusal = BUSY if fault is Fault.BUSY else self.refusal
        if not refusal and any(header.lower().startswith("range:") for header in headers):
            refusal = self.range_refusal
        if refusal:
            status, code = refusal
            error = f"<Error><Code>{code}</Code><Message>The proxy refuses this request.</Message></Error>"
            writer.write(f"HTTP/1.1 {status} Error\r\ncontent-length: {len(error)}\r\nconnection: close\r\n\r\n{error}".encode())
            await writer.drain()
            return
        answer = await self.forward("\r\n".join([request, "connection: close", *headers, "", ""]).encode("latin-1") + body)
        if fault is Fault.LOST_ANSWER:
            return
        if fault is Fault.CUT_ANSWER:
            answer = answer[: len(answer) // 2]
        if fault is Fault.SLOW:
            size = len(answer) // SLICES + 1
            for start in range(0, len(answer), size):
                writer.write(answer[start : start + size])
                await writer.drain()
                await asyncio.sleep(SLICE_PAUSE_S)
            return
        writer.write(answer)
        await writer.drain()

    async def forward(self, request: bytes) -> bytes:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.server_port)
        try:
            writer.write(request)
            await writer.drain()
            return await reader.read()
        finally:
            writer.close()
