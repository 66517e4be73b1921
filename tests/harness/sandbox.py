"""Runs programs and standalone nodes in a folder, without the user's settings for other clusters."""

import json
import pathlib
import subprocess
from collections.abc import Callable, Iterable
from typing import Any

from harness.ports import free_ports
from harness.processes import spawn, wait_started
from harness.waiting import Wait

DEADLINE_S = 120
wait_for = Wait(DEADLINE_S, every=0.15)


class Processes:
    """Kills the processes at the end of the block. `path` is their PATH, to which the binary `strom` is added."""

    def __init__(self, folder: pathlib.Path, path: str, strom: pathlib.Path) -> None:
        self.folder = folder
        (folder / "strom").symlink_to(strom)
        self.environment = {"PATH": f"{folder}:{path}", "HOME": str(folder), "KUBECONFIG": str(folder / "kubeconfig")}
        self.running: dict[str, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> Processes:
        return self

    def __exit__(self, *_: object) -> None:
        for name in list(self.running):
            self.kill(name)

    def run(self, *command: str | pathlib.Path, check: bool = True, text: str | None = None) -> subprocess.CompletedProcess[str]:
        ran = subprocess.run(command, input=text, text=True, capture_output=True, env=self.environment, cwd=self.folder)
        assert not check or ran.returncode == 0, f"{command}: {ran.stderr}"
        return ran

    def start(self, name: str, command: Iterable[object], variables: dict[str, str] | None = None) -> None:
        self.running[name] = spawn(command, self.folder / f"{name}.log", cwd=self.folder, env=self.environment | (variables or {}))

    def stop(self, name: str) -> int:
        """Returns the exit code."""
        process = self.running.pop(name)
        process.terminate()
        return process.wait(DEADLINE_S)

    def kill(self, name: str) -> None:
        process = self.running.pop(name)
        process.kill()
        process.wait()

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text()

    def wait_until_ready(self, name: str, probe: Callable[[], object]) -> None:
        wait_started(name, probe, lambda: self.running[name].poll() is None, self.folder / f"{name}.log", wait_for)


class Node:
    """A standalone Strom node. `client` is the file with the properties of its administrator."""

    def __init__(self, processes: Processes, name: str, protocol: str = "PLAINTEXT", properties: str = "", client: str = "") -> None:
        self.processes, self.name = processes, name
        self.address = f"127.0.0.1:{free_ports(1)[0]}"
        self.client = processes.folder / f"{name}-client.properties"
        self.client.write_text(client)
        (processes.folder / f"{name}.properties").write_text(f"{properties}\nlisteners={protocol}://{self.address}\n")
        self.start()

    def start(self) -> None:
        self.processes.start(self.name, ["strom", "standalone", f"--data-dir={self.name}", f"--properties={self.name}.properties",
                                         "--admin=127.0.0.1:0", "--console=none"])
        self.processes.wait_until_ready(self.name, lambda: self.run("broker", "list", check=False).returncode == 0)

    def run(self, *words: str, client: pathlib.Path | None = None, **options: Any) -> subprocess.CompletedProcess[str]:
        return self.processes.run("strom", *words, "-b", self.address, f"--command-config={client or self.client}", **options)

    def json(self, *words: str) -> Any:
        return json.loads(self.run(*words, "-o", "json").stdout)
