"""A producer with Kafka's Java client, if there is a JDK and tests/compat has downloaded kafka-clients."""

import os
import pathlib
import shutil
import subprocess
import threading

from harness import ROOT

SOURCE = ROOT / "tests" / "chaos" / "java" / "IdempotentLoad.java"
LIBS = pathlib.Path(os.environ.get("CHAOS_KAFKA_LIBS", ROOT / "tests" / "compat" / "java" / "target" / "libs"))


def available():
    return shutil.which("javac") is not None and any(LIBS.glob("kafka-clients-*.jar"))


class ProducerProcess:
    """A producer process with the arguments and output of IdempotentLoad.java. Its events go to the history of a `Load`."""

    def __init__(self, load, proc, command, rate):
        self.load, self.proc, self.ended = load, proc, False
        arguments = [load.cluster.bootstrap, load.topic, load.partitions, rate, f"{load.run}:{proc}"]
        with open(load.cluster.dir / "logs" / f"{proc}-producer.log", "a") as log:
            self.process = subprocess.Popen(
                [*map(str, command), *map(str, arguments)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True,
            )
        self.thread = threading.Thread(target=self._read, daemon=True)
        self.thread.start()

    def _read(self):
        for line in self.process.stdout:
            kind, *rest = line.split()
            if kind == "end":
                self.ended = rest == ["0"]
            elif kind in ("invoke", "ok", "info"):
                self._record(kind, f"{self.load.topic}-{rest[0]}", rest[1], rest[2:])

    def _record(self, kind, key, value, rest):
        offset = int(rest[0]) if kind == "ok" else None
        if kind == "info":
            self.load.delivery_errors.append(f"{self.proc} {key}: {rest[0]}")
        # The Java client may not know the offset of a retry that the leader had already written.
        known = offset if offset is None or offset >= 0 else None
        self.load.history.add(self.proc, kind, "send", [["send", key, value, known][: 3 if kind == "invoke" else 4]])

    def finish(self):
        """Stops the producer, and waits until all sent records are acknowledged or have failed."""
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        try:
            self.process.wait(150)
        except subprocess.TimeoutExpired:
            self.process.kill()
        self.thread.join(10)
        if not self.ended:
            self.load.delivery_errors.append(f"{self.proc}: the producer exited before all its records were acknowledged or failed")


class JavaLoad(ProducerProcess):
    """The producer with the proc name "java". The `Load` counts its acknowledgements."""

    def __init__(self, load, rate=100):
        super().__init__(load, "java", ["java", "-Xmx256m", "-cp", f"{LIBS}/*", SOURCE], rate)

    def _record(self, kind, key, value, rest):
        self.load.java_acked += kind == "ok"
        super()._record(kind, key, value, rest)
