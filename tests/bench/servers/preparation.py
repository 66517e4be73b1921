"""The settings and programs that comparisons of Strom and Kafka need."""

import os
import pathlib
import resource
import subprocess
import sys

from bench.servers.measurement import DELETE_DELAY_SECONDS
from harness import ROOT, tools
from harness.results import Missing

PAGE_CACHE = "strom.durability=page_cache"
# Kafka cannot raise its own priority. Without this setting, results would depend on whether the user is root.
SAME_PRIORITY = "strom.cpu.nice=0"
KAFKA_SETTINGS = [
    # By default, Kafka deletes the files of a topic a minute later, during another measurement, and none in its first
    # 30 seconds. With a delay of 0, it polls every millisecond.
    f"log.segment.delete.delay.ms={DELETE_DELAY_SECONDS * 1000}", "log.initial.task.delay.ms=1000",
    # Strom lets the kernel size its socket buffers. Kafka's defaults of at most 100 KiB cost more CPU time for each byte.
    "socket.send.buffer.bytes=-1", "socket.receive.buffer.bytes=-1", "replica.socket.receive.buffer.bytes=-1",
]


def install_kafka() -> None:
    """Installs a JDK, Maven and Kafka's jars if they are missing."""
    try:
        tools.build_java()
    except Missing as missing:
        sys.exit(f"bench: cannot run Kafka, {missing}. Use --no-kafka to measure only Strom")


def find_example(strom: str, name: str) -> str:
    """Returns a program of ../examples, from the same build as `strom` or a new one."""
    built = pathlib.Path(strom).resolve().parent / "examples" / name
    if not built.exists():
        package = ["-p", "strom-bench-limit", "--example", name]
        subprocess.run(["cargo", "build", "--release", "--locked", "--quiet", *package], cwd=ROOT, check=True)
        built = pathlib.Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target") / "release" / "examples" / name
    return str(built)


def machine() -> str:
    """Describes this machine."""
    lines = pathlib.Path("/proc/cpuinfo").read_text().splitlines()
    cpu = next((line.split(":")[1].strip() for line in lines if line.startswith("model name")), os.uname().machine)
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / (1 << 30)
    return f"{os.cpu_count()} vCPUs ({cpu}), {memory:.0f} GiB of memory, Linux {os.uname().release}"


def raise_file_limit() -> None:
    """The servers inherit the limit."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
