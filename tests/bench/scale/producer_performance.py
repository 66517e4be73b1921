"""Runs Kafka's ProducerPerformance."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from bench.kafka import CLASS_PATH
from bench.scale.testbed import UNLIMITED_RECORDS
from bench.servers.throughput import RECORD_BYTES

WARM_UP_SECONDS = 3
PROGRESS = re.compile(r"(\d+) records sent, ([\d.]+) records/sec")
STEADY_STATE = re.compile(r"steady state records sent.* (\d+) ms 50th, .* (\d+) ms 99th")
# Records without keys would fill one partition at a time.
KEYS = ["--key-distribution", "random", "--record-key-range", "1000000"]


class ProducerPerformance:
    def __init__(self, bootstrap: str, topic: str, buffer_bytes: int) -> None:
        self.arguments = ["--bootstrap-server", bootstrap, "--topic", topic, "--record-size", RECORD_BYTES, *KEYS]
        self.properties = ["acks=all", f"buffer.memory={buffer_bytes}", "max.request.size=4194304", "send.buffer.bytes=-1"]

    @contextmanager
    def _lines(self, arguments: list[object], properties: list[str]) -> Iterator[Iterator[str]]:
        program = ["java", "-Xms512m", "-Xmx512m", "-Duser.language=en", "-cp", CLASS_PATH, "org.apache.kafka.tools.ProducerPerformance"]
        command = [*program, *self.arguments, *arguments, "--command-property", *self.properties, *properties]
        with subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:

            def checked() -> Iterator[str]:
                assert process.stdout
                line = ""
                for line in process.stdout:
                    # It continues after a record has failed.
                    if "Exception" in line:
                        break
                    yield line
                raise RuntimeError(f"ProducerPerformance has failed: {line}")

            try:
                yield checked()
            finally:
                process.kill()

    def throughput(self, seconds: int, batch_bytes: int) -> tuple[float, float]:
        """Returns the MB/s after the warm-up, and all acknowledged MB. The program has no time limit, so this reads its progress."""
        arguments: list[object] = ["--num-records", UNLIMITED_RECORDS, "--throughput", -1, "--reporting-interval", 250]
        elapsed = megabytes = steady_seconds = steady_megabytes = 0.0
        with self._lines(arguments, [f"batch.size={batch_bytes}", "linger.ms=5"]) as lines:
            while steady_seconds < seconds:
                if progress := PROGRESS.match(next(lines)):
                    window_megabytes, window_seconds = int(progress[1]) * RECORD_BYTES / 1e6, int(progress[1]) / float(progress[2])
                    if elapsed >= WARM_UP_SECONDS:
                        steady_seconds, steady_megabytes = steady_seconds + window_seconds, steady_megabytes + window_megabytes
                    elapsed, megabytes = elapsed + window_seconds, megabytes + window_megabytes
        return steady_megabytes / steady_seconds, megabytes

    def latency(self, seconds: int, rate: int) -> tuple[float, float, float]:
        """Returns the median and the 99th percentile after the warm-up, in whole ms, and all acknowledged MB."""
        records = (WARM_UP_SECONDS + seconds) * rate
        arguments: list[object] = ["--num-records", records, "--throughput", rate, "--warmup-records", WARM_UP_SECONDS * rate]
        with self._lines(arguments, ["linger.ms=1"]) as lines:
            summary = next(filter(None, map(STEADY_STATE.search, lines)))
        return float(summary[1]), float(summary[2]), records * RECORD_BYTES / 1e6
