"""A private network, in which TCP can be as slow as between the machines of a cloud."""

import contextlib
import fcntl
import pathlib
import socket
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator

from harness.network import DEVICE, TABLE, TCP, create_device, enter_namespace, ip

# With these, the kernel computes no checksums for the device.
IFF_VNET_HDR, TUNSETOFFLOAD, TUN_F_CSUM = 0x4000, 0x400454D0, 0x1
# Large packets keep the relay's CPU time low, as segmentation offload does for a network card.
MTU = 65520
PINGS = 200


class PrivateNetwork:
    """Moves this process to a new network namespace, which no packet leaves. Create it before the first thread."""

    def __init__(self) -> None:
        enter_namespace()
        self._device = create_device(MTU, IFF_VNET_HDR)
        fcntl.ioctl(self._device, TUNSETOFFLOAD, TUN_F_CSUM)
        # Linux's default, whatever this machine has chosen. BBR pauses each flow every 10 seconds.
        ip([f"route replace default dev {DEVICE} table {TABLE} src 127.0.0.1 congctl cubic"])

    @contextlib.contextmanager
    def slowed(self, relay: pathlib.Path, round_trip_ms: float, megabits: int) -> Iterator[Callable[[int], None]]:
        """Sends all new connections through native/relay.c. Yields a function that changes the limit of each flow."""
        command = [str(relay), str(self._device), str(round(round_trip_ms * 500))]
        rule = f"pref 10 iif lo ipproto {TCP} lookup {TABLE}"
        with subprocess.Popen(command, stdin=subprocess.PIPE, text=True, pass_fds=[self._device], start_new_session=True) as process:

            def limit_flows(megabits: int) -> None:
                print(megabits, file=process.stdin, flush=True)

            limit_flows(megabits)
            ip([f"rule add {rule}"])
            try:
                yield limit_flows
            finally:
                ip([f"rule del {rule}"])


def measure_round_trip_ms() -> float:
    """The median for one byte."""
    times = []
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname(), 10) as client:
        with listener.accept()[0] as server:
            for _ in range(PINGS):
                begun = time.monotonic()
                client.sendall(b"x")
                server.sendall(server.recv(1))
                client.recv(1)
                times.append((time.monotonic() - begun) * 1000)
    return statistics.median(times)
