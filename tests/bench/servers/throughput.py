"""Cases with few clients, which write and read as fast as possible or measure acknowledgements."""

import subprocess
import time

from measurement import MIB, Case, Clients, Figures, Target

PARTITIONS, RECORD_BYTES, CONSUMERS = 6, 1024, 10
LARGE = ["--batch-size", "1000000", "--linger", "5ms"]
SMALL = ["--batch-size", "16384", "--linger", "1ms"]
LATENCY_RATE, LATENCY_SECONDS = 20_000, 10
CPU = "Server CPU seconds per GB"


class Throughput:
    """`megabytes` is the size of a topic."""

    def __init__(self, clients: Clients, megabytes: int) -> None:
        self.clients, self.megabytes = clients, megabytes

    def _write(self, target: Target, records: int, options: list[str], **more: bool) -> tuple[str, Figures]:
        """Writes a new topic. Returns its name, and the report of `strom bench`."""
        topic = self.clients.create(target, PARTITIONS, more.get("synced", False))
        amount = ["--topic", topic, "--records", str(records), "--record-size", str(RECORD_BYTES)]
        report = self.clients.strom(target, "bench", "produce", *amount, *options, secured=more.get("secured", False))
        return topic, report

    def warm_up(self, target: Target) -> None:
        """Lets Java compile the code that the cases use."""
        self.produce(target, 0.25, SMALL)
        self.consume(target, 1)
        if target.secured:
            self.produce(target, 0.5, LARGE, secured=True)
            self.consume(target, 1, True)

    def produce(self, target: Target, share: float, options: list[str], **more: bool) -> Figures:
        """Writes this share of a topic's usual size."""
        records = int(self.megabytes * share * 1_000_000 / RECORD_BYTES)
        cpu = target.cpu()
        topic, report = self._write(target, records, options, **more)
        used = target.cpu() - cpu
        self.clients.delete(target, topic)
        return {"MB/s": report["throughput"]["mb_per_s"], "cpu": used / (records * RECORD_BYTES / 1e9)}

    def consume(self, target: Target, consumers: int, secured: bool = False) -> Figures:
        records = self.megabytes * 1_000_000 // RECORD_BYTES
        topic, _ = self._write(target, records, LARGE)
        time.sleep(2)
        command = [self.clients.program, "bench", "consume", topic, "--no-decode", "-o", "json"]
        command += self.clients.connection(target, secured)
        cpu, begun = target.cpu(), time.monotonic()
        running = [subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) for _ in range(consumers)]
        if any(process.wait(600) for process in running):
            raise RuntimeError(f"a consumer of {target.name} failed")
        gigabytes = records * RECORD_BYTES * consumers / 1e9
        figures = {"MB/s": gigabytes * 1000 / (time.monotonic() - begun), "cpu": (target.cpu() - cpu) / gigabytes}
        self.clients.delete(target, topic)
        return figures

    def latency(self, target: Target, synced: bool = False) -> Figures:
        rate = ["--rate", str(LATENCY_RATE), "--linger", "1ms"]
        topic, report = self._write(target, LATENCY_RATE * LATENCY_SECONDS, rate, synced=synced)
        self.clients.delete(target, topic)
        return {name: report["ack_latency_ms"][name] for name in ("p50", "p99", "p999")}

    @staticmethod
    def memory(target: Target) -> Figures:
        """The resident memory after the start, and the highest one since then."""
        return {"idle": target.resident_at_start / MIB, "peak": target.resident_peak() / MIB}

    def cases(self) -> list[Case]:
        def speed(what: str) -> dict[str, list[str]]:
            return {f"{what}, MB/s": ["MB/s"], CPU: ["cpu"]}

        def latency(what: str) -> dict[str, list[str]]:
            return {f"{what} at 20,000 records/s, p50 / p99 / p99.9, ms": ["p50", "p99", "p999"]}

        return [
            Case("produce", lambda target: self.produce(target, 1, LARGE), speed("Produce in batches of 1 MB")),
            Case("small", lambda target: self.produce(target, 0.25, SMALL), speed("Produce in batches of 16 KiB")),
            Case("synced", lambda target: self.produce(target, 0.5, LARGE, synced=True), speed("Produce in batches of 1 MB, synced")),
            Case("consume", lambda target: self.consume(target, 1), speed("Consume")),
            Case("fan-out", lambda target: self.consume(target, CONSUMERS), speed("Ten consumers of the same topic")),
            Case("latency", self.latency, latency("Acknowledgement latency")),
            Case("synced-latency", lambda target: self.latency(target, True), latency("Acknowledgement latency, synced,")),
            Case("tls-produce", lambda target: self.produce(target, 0.5, LARGE, secured=True), speed("Produce with TLS")),
            Case("tls-consume", lambda target: self.consume(target, 1, True), speed("Consume with TLS")),
            Case("memory", self.memory, {"Memory when idle / at the peak, MiB": ["idle", "peak"]}, once=True),
        ]
