"""A private network in which a test drops, rejects or delays the packets between loopback addresses.

Routing rules send the packets of a faulty link to a TUN device, and a thread decides what becomes of each one. All other
packets stay in the kernel.
"""

import ctypes
import dataclasses
import fcntl
import os
import pathlib
import queue
import shutil
import struct
import subprocess
import threading
import time
from collections.abc import Callable, Iterable

from harness.results import Missing

CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
TCP, FIN, SYN, RST, ACK = 6, 0x1, 0x2, 0x4, 0x10
DEVICE, TABLE, MTU = "faults", 100, 1500


@dataclasses.dataclass(frozen=True)
class Link:
    """The connections that `source` opens to a port of `target`, with the packets of both sides."""

    source: str
    target: str
    port: int

    def rules(self, verb: str) -> list[str]:
        requests = f"from {self.source} to {self.target} dport {self.port}"
        replies = f"from {self.target} to {self.source} sport {self.port}"
        return [f"rule {verb} pref 10 iif lo ipproto {TCP} {packets} lookup {TABLE}" for packets in (requests, replies)]


@dataclasses.dataclass(frozen=True)
class Delivery:
    packet: bytes
    delay_s: float = 0


# Returns what arrives instead of a packet, if anything does.
Treatment = Callable[[bytes], Delivery | None]


def ip(commands: Iterable[str]) -> None:
    subprocess.run(["ip", "-batch", "-"], input="".join(f"{line}\n" for line in commands), text=True, check=True, timeout=60)


def enter_namespace() -> None:
    """Moves this process to a new network namespace, whose loopback device is down. Raises Missing if that is not allowed."""
    user, group = os.geteuid(), os.getegid()
    if not (shutil.which("ip") and shutil.which("unshare")):
        raise Missing("ip and unshare (apt-get install iproute2 util-linux)")
    # A process cannot leave a namespace in which it has no rights, so another one tries first.
    trial = ["unshare", "--net", *(["--map-root-user"] if user else []), "ip", "tuntap", "add", DEVICE, "mode", "tun"]
    if (tried := subprocess.run(trial, capture_output=True, text=True, check=False)).returncode:
        raise Missing(f"the right to create a network namespace with a TUN device ({tried.stderr.strip()})")
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET | (CLONE_NEWUSER if user else 0)):
        raise OSError(ctypes.get_errno(), "cannot create a network namespace")
    if user:
        for name, text in (("setgroups", "deny"), ("uid_map", f"0 {user} 1"), ("gid_map", f"0 {group} 1")):
            pathlib.Path("/proc/self", name).write_text(text)


def create_device(mtu: int, flags: int = 0) -> int:
    """Sets up a new namespace, and returns its TUN device. It gets the packets that a rule sends to the routing table TABLE."""
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI | flags))
    for device in ("all", DEVICE):
        for name, value in (("route_localnet", "1"), ("accept_local", "1"), ("rp_filter", "0")):
            pathlib.Path("/proc/sys/net/ipv4/conf", device, name).write_text(value)
    ip([
        f"link set lo mtu {mtu} up", f"link set {DEVICE} mtu {mtu} txqueuelen 10000 up",
        f"route add default dev {DEVICE} table {TABLE}", "rule add pref 100 lookup local", "rule del pref 0",
        # Without such an address, getaddrinfo with AI_ADDRCONFIG rejects all IPv4 addresses.
        f"address add 192.0.2.1/32 dev {DEVICE}",
    ])
    return descriptor


class Network:
    """Moves this process to a new network namespace, which no packet leaves. Create it before the first thread and the
    first socket. Raises Missing if the machine does not allow that."""

    def __init__(self) -> None:
        enter_namespace()
        self._device = create_device(MTU)
        self._treatment: Treatment = Delivery
        self._delayed: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
        # The packets that were not delivered at once and unchanged.
        self.disturbed_packets = 0
        for work in (self._treat, self._deliver):
            threading.Thread(target=work, daemon=True).start()

    def disturb(self, links: Iterable[Link], treatment: Treatment) -> None:
        """The treatment applies to all links that are not repaired."""
        self._treatment = treatment
        ip(rule for link in links for rule in link.rules("add"))

    def repair(self, links: Iterable[Link]) -> None:
        ip(rule for link in links for rule in link.rules("del"))

    def _treat(self) -> None:
        while packet := os.read(self._device, 1 << 16):
            # The kernel also announces the device with IPv6.
            if packet[0] >> 4 == 4:
                delivery = self._treatment(packet)
                self.disturbed_packets += delivery != Delivery(packet)
                if delivery:
                    self._delayed.put((time.monotonic() + delivery.delay_s, delivery.packet))

    def _deliver(self) -> None:
        while True:
            due, packet = self._delayed.get()
            if (left := due - time.monotonic()) > 0:
                time.sleep(left)
            os.write(self._device, packet)


def _checksum(data: bytes) -> bytes:
    return struct.pack(">H", 0xFFFF - int.from_bytes(data) % 0xFFFF)


def reject(packet: bytes) -> Delivery | None:
    """Answers a TCP segment with a reset, as a firewall does (RFC 9293, 3.10.7.1)."""
    segment, addresses = packet[(packet[0] & 0xF) * 4 :], packet[16:20] + packet[12:16]
    source_port, target_port, sequence, acknowledged, offset, flags = struct.unpack_from(">HHIIBB", segment)
    if flags & RST:
        return None
    length = len(segment) - (offset >> 4) * 4 + bool(flags & SYN) + bool(flags & FIN)
    numbers = (acknowledged, 0, 0x50, RST) if flags & ACK else (0, (sequence + length) % 2**32, 0x50, RST | ACK)
    tcp = struct.pack(">HHIIBBH", target_port, source_port, *numbers, 0)
    tcp += _checksum(addresses + struct.pack(">HH", TCP, 20) + tcp) + bytes(2)
    header = struct.pack(">BBHIBB", 0x45, 0, 40, 0, 64, TCP)
    return Delivery(header + _checksum(header + addresses) + addresses + tcp)
