"""Starts processes with log files, and finds out what has become of them."""

import pathlib
import re
import subprocess
from collections.abc import Callable, Iterable
from typing import Any

from harness.waiting import TimedOut, Wait

FAULTS = re.compile(r"panicked at|cannot be encoded|internal error: entered unreachable")


def spawn(command: Iterable[object], log: pathlib.Path, **options: Any) -> subprocess.Popen[bytes]:
    """Starts a process that appends its output to `log`. The options are those of Popen."""
    with open(log, "ab") as output:
        return subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL, stdout=output, stderr=output, **options)


def wait_started(name: str, is_ready: Callable[[], object], alive: Callable[[], object], log: pathlib.Path, wait_for: Wait) -> None:
    """Raises RuntimeError with the end of the log if the server exits, or is not ready in time."""

    def has_started() -> bool:
        if is_ready():
            return True
        if not alive():
            raise RuntimeError(f"{name} has exited. The end of its log {log}:\n{tail(log)}")
        return False

    try:
        wait_for(name, has_started)
    except TimedOut:
        raise RuntimeError(f"{name} is not ready after {wait_for.seconds} s. The end of its log {log}:\n{tail(log)}") from None


def is_running(pid: int) -> bool:
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] not in "ZX"
    except OSError:
        return False


def cluster_pids(directory: pathlib.Path) -> dict[str, int]:
    """Returns the processes that scripts/cluster has started in this directory, by their names."""
    file = directory / "pids"
    lines = file.read_text().split("\n") if file.exists() else []
    return {name: int(pid) for name, pid in (line.split() for line in lines if line)}


def tail(log: pathlib.Path, lines: int = 15) -> str:
    try:
        return "\n".join(line[:400] for line in log.read_text(errors="replace").splitlines()[-lines:])
    except OSError as error:
        return str(error)


def faults(logs: Iterable[pathlib.Path]) -> list[str]:
    """Returns log lines that show a bug in the server, even if no client saw an error."""
    return [f"{log}: {line[:400]}" for log in logs for line in log.read_text(errors="replace").splitlines() if FAULTS.search(line)]
