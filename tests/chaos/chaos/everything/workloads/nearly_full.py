"""Each broker has its own disk, with room for its logs. At most one also has enough for the trash."""

import contextlib
import os

from chaos.cluster import wait_for
from chaos.everything.backup import DAY_MS, delete_topic
from chaos.everything.client import BROKER, expect_success, produce_body
from chaos.everything.nodes import BROKERS, DEADLINE_S
from chaos.everything.run import TRASH_RETENTION, Workload
from chaos.everything.segment_files import TRASH, log_folders
from chaos.everything.trash import EVICTED_BYTES, NO_BACKUP
from chaos.everything.workloads.balancer import SPARE
from harness import wire
from harness.small_disks import SmallDisk

KIB, MIB = 1 << 10, 1 << 20
RESERVE = "strom.disk.reserve.bytes"
# The trash leaves twice the reserve free. So the logs may grow by this much before their disk does.
RESERVE_BYTES = 16 * MIB
REFUSAL_LOG_LINE = b"disk is full up to its reserve"
BULK = "bulk"
# More than a run deletes, and more than a log grows between two changes of its disk's size.
AMPLE_BYTES = 256 * MIB


def live_bytes(disk: SmallDisk) -> int:
    size = disk.used_bytes()
    for folder, _, names in os.walk(disk.path / TRASH):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                facts = os.stat(os.path.join(folder, name))
                size -= facts.st_blocks * 512 * (facts.st_nlink == 1)
    return size


class NearlyFull(Workload):
    """It needs root, so no seed chooses it."""

    name, needs, probability, server_key = "nearly-full", ("careless",), 0, TRASH_RETENTION

    def configure(self) -> None:
        run, self.disks = self.run, {}
        # Restored clusters keep the default, and a crash loop overrides it.
        run.nodes.own_settings.insert(0, lambda node: {RESERVE: RESERVE_BYTES} if node in self.disks else {})
        brokers = [*BROKERS, *[SPARE] * ("balancer" in run.features)]
        self.trash_bytes = dict.fromkeys(brokers, self.rng.choice([0, 64 * KIB, 256 * KIB]))
        if self.rng.random() < 0.5:
            self.trash_bytes[self.rng.choice(BROKERS)] = AMPLE_BYTES
        run.tight_disks = {n for (_, n), size in self.trash_bytes.items() if size < AMPLE_BYTES}
        run.log(f"the disks have about {[size // KIB for size in self.trash_bytes.values()]} KiB for the trash")
        for node in brokers:
            self.disks[node] = SmallDisk(run.nodes.data_dir(node) / "broker", 2 * RESERVE_BYTES + self.trash_bytes[node])
            run.cleanups.callback(self.disks[node].unmount)
        run.spawn(self.name, self.grow_with_logs, run.stopping)

    def grow_with_logs(self) -> None:
        while not self.run.stopping.wait(0.5):
            for node, disk in self.disks.items():
                if (size := live_bytes(disk) + 2 * RESERVE_BYTES + self.trash_bytes[node]) > disk.size:
                    disk.resize(size)

    def check(self) -> None:
        run = self.run
        # These brokers had to refuse writes during a fault.
        failed = {broker for broker, _ in run.trash_losses} if run.features & {"full-disks", "write-errors", "crash-loop"} else set()
        starts = {node: run.nodes.log_file(node).stat().st_size if node[1] in failed else 0 for node in self.disks}
        with run.reporting("trash.write-refused"):
            self.overfill()
        for node, start in starts.items():
            if REFUSAL_LOG_LINE in run.nodes.log_file(node).read_bytes()[start:]:
                run.violation("trash.write-refused", f"broker-{node[1]} has refused writes, although its logs left enough space")

    def overfill(self) -> None:
        """Writes and deletes three topics of 6 MiB, on disks with 12 MiB above their reserve."""
        run, client = self.run, self.run.client
        run.retry("lower the reserve", lambda: client.configure(BROKER, "", {RESERVE: str(4 * MIB)}))
        config = {TRASH_RETENTION: str(DAY_MS), "segment.bytes": str(MIB)} | (NO_BACKUP if "backups" in run.features else {})
        # A CRC in Python is slow, so all requests have the same batch.
        body = produce_body(BULK, 0, -1, b"key", bytes(768 * KIB))

        def copies() -> int:
            return sum((BULK, 0) in log_folders(run.nodes.data_dir(node)) for node in self.disks)

        evicted = {node: run.nodes.metric(node, EVICTED_BYTES) for node in self.disks}
        for number in range(3):
            # Brokers that have this topic also have the new reserve.
            run.retry(f"create {BULK}", lambda: client.create_topic(BULK, 1, len(self.disks), config))
            # A log gets its folder with its first record.
            run.retry(f"write to {BULK}", lambda: client.produce(BULK, 0, -1, b"key", b"first"))
            wait_for(f"all brokers have {BULK}", lambda: copies() == len(self.disks), DEADLINE_S)
            for disk in self.disks.values() if number == 0 else []:
                disk.resize(max(live_bytes(disk) + 16 * MIB, disk.used_bytes() + 8 * MIB))
            for _ in range(8):
                run.retry(f"write to {BULK}", lambda: expect_success(wire.decode_produce(client.request(wire.PRODUCE, 7, body))[0][2]))
            delete_topic(run, run.nodes, BULK)
            wait_for(f"no broker has {BULK}", lambda: copies() == 0, DEADLINE_S)
        wait_for("all brokers have evicted", lambda: all(run.nodes.metric(node, EVICTED_BYTES) > evicted[node] for node in evicted), DEADLINE_S)
