"""Commands of an operator whose exit code matters."""

import json
import subprocess

from chaos.cluster import wait_for
from chaos.everything.backup import CommandFailed
from chaos.everything.nodes import DEADLINE_S
from chaos.everything.run import Run
from chaos.s3_server import OBSERVER
from harness.nodes import environment

# As a `server_key`, it selects the binaries that have recoveries, drains in the controller and repairs of stalled replicas.
RECOVERY_SERVICE = "strom.v1.Recovery"


def execute(run: Run, *arguments: object, text: str = "") -> str:
    """Runs `strom` with this text as its input, and returns its output."""
    words = list(map(str, arguments))
    done = subprocess.run(
        [run.nodes.binary, *words], env=environment(OBSERVER), input=text, capture_output=True, text=True,
        timeout=DEADLINE_S, check=False,
    )
    if done.returncode:
        raise CommandFailed(f"strom {' '.join(words[:2])}: {' '.join((done.stdout + done.stderr).split())[-400:]}")
    return done.stdout


def administer(run: Run, *arguments: str) -> None:
    """Repeats a command against the live cluster until it succeeds."""
    wait_for(" ".join(arguments), lambda: execute(run, *arguments, "-b", run.nodes.bootstrap) is not None, DEADLINE_S, 0.5)


def apply(run: Run, kind: str, name: str, spec: dict[str, object], *options: str) -> None:
    declaration = json.dumps({"kind": kind, "metadata": {"name": name}, "spec": spec})
    execute(run, "apply", "-f", "-", "--yes", *options, "-b", run.nodes.bootstrap, text=declaration)
