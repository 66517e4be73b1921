"""Tests clients that use request versions and message formats that Kafka 4 removed."""

import pathlib
import subprocess

import java
from checks import check, equal, main
from target import Target

from harness.results import Missing
from harness.tools import COMPAT

CODECS = ("none", "gzip", "snappy", "lz4")
COUNT = 500


def _installed(command):
    if not pathlib.Path(command[0]).exists():
        raise Missing(f"{command[0]}. tests/compat/run creates it")
    return command


def kafka_python(version):
    """Returns the command of kafka-python 1.4 with the protocol of a version of Kafka."""
    python = COMPAT / ".venv-old" / "bin" / "python"
    return _installed([str(python), str(COMPAT / "python" / "old_kafka_python.py"), version])


CLIENTS = {
    "java_0_10_2": lambda: java.command("compat.OldClient", client="0.10.2"),
    "java_1_1": lambda: java.command("compat.OldClient", client="1.1"),
    "kafka_python_0_8_2": lambda: kafka_python("0.8.2"),
    "kafka_python_0_9": lambda: kafka_python("0.9"),
    "kafka_python_0_10": lambda: kafka_python("0.10.1"),
    "sarama_0_10_2": lambda: _installed([str(COMPAT / "go" / "target" / "compat"), "old"]),
}


def run(client, *arguments):
    """Runs an old client, and returns the lines that it prints."""
    line = [*CLIENTS[client](), *map(str, arguments)]
    done = subprocess.run(line, capture_output=True, text=True, timeout=60, check=False)
    if done.returncode:
        raise AssertionError(f"{client} exited with {done.returncode}: {(done.stderr or done.stdout).strip()[-400:]}")
    return done.stdout.split()


def exchange(target, client):
    """Writes with each codec, and reads with a current and the old client, which continues after its last commit."""
    topic = target.topic()
    wanted = []
    for codec in CODECS:
        run(client, "produce", target.bootstrap, topic, codec, COUNT)
        wanted += [str(i) for i in range(COUNT)]
    equal([m.value().decode() for m in target.read(topic, len(wanted))], wanted, f"records written by {client}")
    group = target.name("old")
    first = run(client, "consume", target.bootstrap, topic, group, 700)
    rest = run(client, "consume", target.bootstrap, topic, group, len(wanted) - 700)
    equal(first + rest, wanted, f"records read by {client}")


def read_transactions(target, client):
    """Reads compressed batches with headers, and continues after transaction markers. Kafka 3.9 fails this check with some
    clients, because it returns a compressed batch twice if the fetch began at a marker."""
    topic = target.topic()
    wanted = []
    for codec in CODECS:
        producer = target.producer(compression_type=codec, transactional_id=target.name(codec))
        producer.init_transactions()
        for turn in range(3):
            producer.begin_transaction()
            for i in range(50):
                value = f"{codec}-{turn}-{i}"
                producer.produce(topic, value, headers={"h": "dropped"})
                wanted.append(value)
            producer.commit_transaction()
    found = run(client, "consume", target.bootstrap, topic, target.name("old"), len(wanted))
    equal(found, wanted, f"records read by {client}")


def _register(name, body, client):
    def one(target):
        body(target, client)

    one.__name__ = f"{client}_{name}"
    check()(one)


for each in CLIENTS:
    _register("writes_and_reads", exchange, each)
    _register("reads_transactions", read_transactions, each)

if __name__ == "__main__":
    main(Target, __doc__)
