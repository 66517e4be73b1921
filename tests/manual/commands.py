"""Types the commands of a page into a shell, and compares the results with what the page promises."""

import contextlib
import dataclasses
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator

from harness.ports import DIRECT, is_free
from harness.results import Missing

# Those of the node, and the first ones of the cluster's gateways.
PORTS = (8080, 8081, 9092, 9192, 9644)
WAIT_MAX, BUILD_MAX = 120, 3600


@dataclasses.dataclass
class Promise:
    """What the prose says about a command. `output` is a regular expression."""

    output: str
    code: int = 0
    # The command only reads, and a reader would repeat it until the cluster has noticed a change.
    is_repeated: bool = False


# By section and command. All other commands must succeed.
PROMISES = {
    ("First steps", "strom consume hello --from-beginning -e"): Promise("^hi there$"),
    ("2. Write and read records", "strom consume hello --from-beginning -e"): Promise("^hi there$"),
    ("2. Write and read records", "strom consume hello --group readers -e"): Promise("^hi there$"),
    ("2. Write and read records", "strom group describe readers"): Promise(r"^hello +\d +1 +1 +0\b"),
    ("3. Start a cluster", "strom cluster health"): Promise(r"\Ahealthy.*brokers 3 of 3"),
    ("4. Write to a replicated topic", "strom topic describe orders"): Promise(r"ISR.*\n(.* \d,\d,\d +\d,\d,\d\b.*\n){3}"),
    ("5. Kill a broker", "strom topic describe orders"): Promise(r"OFFLINE.*\n(\d +[12] .* [12],[12] +0\b.*\n){3}", is_repeated=True),
    ("5. Kill a broker", "strom cluster health"): Promise(r"\Aunhealthy(.|\n)*Broker 0 ", 3, True),
    ("6. Kill a second broker", "strom cluster health"): Promise(r"min\.insync\.replicas", 3, True),
    ("6. Kill a second broker", "echo 2001 | strom produce orders --timeout 5s"): Promise("NOT_ENOUGH_REPLICAS", 4),
    ("8. Delete the topic and bring it back", "strom trash list"): Promise(r"^orders +\S+ +deleted .*\b2000 .* yes\b", is_repeated=True),
    ("8. Delete the topic and bring it back", "strom trash restore orders"): Promise(r"^orders: restored from the trash \(.*\)$"),
}


@dataclasses.dataclass
class Command:
    section: str
    text: str
    # The lines below it on the page.
    output: str = ""


def commands_of(page: pathlib.Path) -> list[Command]:
    """The commands in the page's code blocks. In a block without a prompt, each line is one."""
    commands, section = [], ""
    for heading, block in re.findall(r"^#+ (.*?)$|^```\w*\n(.*?)^```$", page.read_text(), re.MULTILINE | re.DOTALL):
        section = heading or section
        for line in block.splitlines():
            if line.startswith("$ ") or not block.startswith("$ "):
                commands.append(Command(section, line.removeprefix("$ ").partition(" #")[0].strip()))
            else:
                commands[-1].output += line + "\n"
    return commands


class Terminals:
    """The reader's two terminals. The first one runs the node, and the second one keeps its variables."""

    def __init__(self, folder: pathlib.Path, environment: dict[str, str]) -> None:
        self.folder, self.environment = folder, environment
        self.node: subprocess.Popen | None = None

    def start_node(self, text: str) -> None:
        log = self.folder.parent / "node.log"
        with log.open("w") as output:
            self.node = subprocess.Popen(["bash", "-c", text], cwd=self.folder, env=self.environment, stdout=output,
                                         stderr=output, start_new_session=True)
        deadline = time.monotonic() + BUILD_MAX
        while "strom is ready" not in log.read_text():
            assert self.node.poll() is None and time.monotonic() < deadline, log.read_text()
            time.sleep(0.1)
        for url in ("8080", "8081/subjects", "9644/readyz", "9644/metrics", "9644/status"):
            DIRECT.open(f"http://127.0.0.1:{url}", timeout=WAIT_MAX).close()

    def stop_node(self) -> None:
        """Presses Ctrl-C."""
        if self.node and self.node.poll() is None:
            os.killpg(self.node.pid, signal.SIGINT)
            self.node.wait(WAIT_MAX)

    def run(self, text: str) -> subprocess.CompletedProcess:
        variables = self.folder.parent / "variables"
        ran = subprocess.run(["bash", "-o", "pipefail", "-c", f'trap \'env -0 > "$0"\' EXIT; {text}', variables], cwd=self.folder,
                             env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=BUILD_MAX)
        self.environment = dict(pair.split("=", 1) for pair in variables.read_text().split("\0") if pair)
        return ran

    def check(self, command: Command) -> None:
        promise = PROMISES.get((command.section, command.text), Promise(""))
        deadline = time.monotonic() + WAIT_MAX
        while True:
            ran = self.run(command.text)
            is_kept = ran.returncode == promise.code and re.search(promise.output, ran.stdout + ran.stderr, re.MULTILINE)
            if is_kept and command.output in ("", ran.stdout):
                return
            assert promise.is_repeated and time.monotonic() < deadline, f"{command}: exit code {ran.returncode}:\n{ran.stdout}{ran.stderr}"
            time.sleep(0.3)


@contextlib.contextmanager
def checkout(root: pathlib.Path, binary: pathlib.Path | None) -> Iterator[Terminals]:
    with tempfile.TemporaryDirectory() as scratch:
        folder = pathlib.Path(scratch, "strom")
        folder.mkdir()
        tracked = subprocess.run(["git", "ls-files", "-z"], cwd=root, check=True, capture_output=True).stdout
        # Git also lists a deleted file, such as the result of a check that is running again.
        existing = b"\0".join(name for name in tracked.split(b"\0") if name and os.path.lexists(root / os.fsdecode(name)))
        subprocess.run(["xargs", "-0", "cp", "-a", "--parents", "-t", folder], cwd=root, input=existing, check=True)
        # The reader has no profile, and no variables of Strom or of an outer make.
        environment = {name: value for name, value in os.environ.items() if name == "STROM_CACHE_DIR" or not name.startswith(("STROM_", "KAFKA_", "MAKE"))}
        environment["XDG_CONFIG_HOME"] = scratch
        if binary:
            cargo = pathlib.Path(scratch, "cargo")
            cargo.write_text(f"#!/bin/sh\nmkdir -p target/debug && ln -sf '{binary.resolve()}' target/debug/strom\n")
            cargo.chmod(0o755)
            environment["PATH"] = f"{scratch}:{environment['PATH']}"
        terminals = Terminals(folder, environment)
        try:
            yield terminals
        finally:
            terminals.stop_node()
            if (folder / "data/cluster").exists():
                terminals.run("scripts/cluster down --dir data/cluster")


def check(root: pathlib.Path, binary: pathlib.Path | None) -> None:
    for port in PORTS:
        if not is_free(port):
            raise Missing(f"port {port}, which is in use")
    pages = [commands_of(root / page) for page in ("README.md", "docs/start.md")]
    gone = PROMISES.keys() - {(command.section, command.text) for page in pages for command in page}
    assert not gone, f"the pages no longer have these commands: {gone}"
    with checkout(root, binary) as terminals:
        for page in pages:
            for command in page:
                if command.text == "make cluster":
                    terminals.stop_node()
                if command.text == "make run":
                    terminals.start_node(command.text)
                elif not command.text.startswith("make test"):  # which runs this test
                    terminals.check(command)
            terminals.stop_node()
            shutil.rmtree(terminals.folder / "data", ignore_errors=True)
