"""Finds free ports on 127.0.0.1, and reaches HTTP ports without the user's proxy."""

import contextlib
import socket
import urllib.request

PORTS_OF_CLUSTER = 300
# Added to the base port of scripts/cluster, for the first process of each role.
ADMIN_OFFSET = {"controller": 50, "broker": 60, "gateway": 80}
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))
_reservations: list[socket.socket] = []


def free_base_port() -> int:
    """Returns an unused base port for scripts/cluster. All ports that the cluster derives from it are free. They are below
    the range of ephemeral ports. The last of them stays bound, so that no other test gets them while this process runs."""
    for base in range(20000, 32000, PORTS_OF_CLUSTER):
        reservation = socket.socket()
        with contextlib.suppress(OSError):
            reservation.bind(("127.0.0.1", base + PORTS_OF_CLUSTER - 1))
            if all(is_free(base + offset) for offset in (*range(5), *range(50, 100), *range(100, 105))):
                _reservations.append(reservation)
                return base
        reservation.close()
    raise RuntimeError("no free ports between 20000 and 32000")


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def free_ports(count: int) -> list[int]:
    """Returns ports that the kernel chooses."""
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket()) for _ in range(count)]
        for each in sockets:
            each.bind(("127.0.0.1", 0))
        return [each.getsockname()[1] for each in sockets]
