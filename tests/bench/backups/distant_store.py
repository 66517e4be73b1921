"""A TCP relay that makes an S3 server on this machine answer as late as one in a data center."""

import contextlib
import socket
import socketserver
import threading
import time
from collections.abc import Callable, Iterator

LATENCY_SECONDS = 0.03
BUFFER_BYTES = 1 << 20


def forward(source: socket.socket, target: socket.socket, answered: threading.Event, *, is_request: bool) -> int:
    """The first bytes after an answer begin the next request, because clients do not pipeline requests.
    Returns the number of bytes."""
    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    buffer, total = memoryview(bytearray(BUFFER_BYTES)), 0
    with contextlib.suppress(OSError):
        while length := source.recv_into(buffer):
            if not is_request:
                answered.set()
            elif answered.is_set():
                answered.clear()
                time.sleep(LATENCY_SECONDS)
            target.sendall(buffer[:length])
            total += length
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)
    return total


class Server(socketserver.ThreadingTCPServer):
    """Waits for its connections when it is closed, so stop its clients first."""

    request_queue_size = 1024


@contextlib.contextmanager
def relay(server_port: int, on_close: Callable[[int], None] = lambda _: None) -> Iterator[int]:
    """Yields the port of the relay. `on_close` gets the bytes that the client of a connection has sent."""

    class Connection(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            answered = threading.Event()
            answered.set()
            with socket.create_connection(("127.0.0.1", server_port)) as server:
                answers = threading.Thread(target=lambda: forward(server, self.request, answered, is_request=False), daemon=True)
                answers.start()
                on_close(forward(self.request, server, answered, is_request=True))
                answers.join()

    with Server(("127.0.0.1", 0), Connection) as listener:
        threading.Thread(target=listener.serve_forever, daemon=True).start()
        try:
            yield listener.server_address[1]
        finally:
            listener.shutdown()
