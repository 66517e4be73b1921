"""A TCP proxy that makes a server on this machine seem far away."""

import contextlib
import queue
import socket
import threading
import time

HOST = "127.0.0.1"


class DelayingProxy:
    """Delays each direction by half of `round_trip_ms`, which can change at any time. It does not limit the bandwidth,
    and ends with the process."""

    def __init__(self, port, server_port, round_trip_ms):
        self.bootstrap, self.server_address = f"{HOST}:{port}", f"{HOST}:{server_port}"
        self.round_trip_ms = round_trip_ms
        _spawn(self._accept, socket.create_server((HOST, port)), server_port)

    def _accept(self, listener, server_port):
        while True:
            _spawn(self._serve, listener.accept()[0], server_port)

    def _serve(self, client, server_port):
        with contextlib.suppress(OSError), client, socket.create_connection((HOST, server_port)) as server:
            threads = []
            for sender, receiver in ((client, server), (server, client)):
                receiver.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                chunks = queue.SimpleQueue()
                threads += [_spawn(self._receive, sender, chunks), _spawn(_deliver, chunks, receiver)]
            for thread in threads:
                thread.join()

    def _receive(self, sender, chunks):
        with contextlib.suppress(OSError):
            while data := sender.recv(1 << 18):
                chunks.put((time.monotonic() + self.round_trip_ms / 2000, data))
        chunks.put(None)


def _deliver(chunks, receiver):
    with contextlib.suppress(OSError):
        for due, data in iter(chunks.get, None):
            time.sleep(max(0, due - time.monotonic()))
            receiver.sendall(data)
        receiver.shutdown(socket.SHUT_WR)


def _spawn(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread
