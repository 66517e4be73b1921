"""Starts, kills and restarts Strom, as a single process or as separate processes."""

import base64
import contextlib
import os
import pathlib
import re
import signal
import subprocess
import time
from collections.abc import Callable, Sequence

from harness import ROOT, wire
from harness.ports import free_base_port
from harness.processes import cluster_pids, is_running, spawn, tail, wait_started
from harness.waiting import Wait

READY_SECONDS = 60
STOP_SECONDS = 60


def find_binary(quick: bool) -> str:
    """Returns the strom binary: STROM_BIN, or a new build. The quick run uses a debug build, like `cargo test`."""
    if os.environ.get("STROM_BIN"):
        return os.environ["STROM_BIN"]
    profile = [] if quick else ["--release"]
    print(f"compat: building strom ({'debug' if quick else 'release'})", flush=True)
    subprocess.run(["cargo", "build", "--locked", "--quiet", "--bin", "strom", *profile], cwd=ROOT, check=True)
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target")
    return str((ROOT / target / ("debug" if quick else "release") / "strom").resolve())


def wait_ready(
    bootstrap: str, alive: Callable[[], object], log: pathlib.Path, seconds: float = READY_SECONDS, addresses: Sequence[str] = ()
) -> None:
    """Waits until the metadata of the server contains a broker, and a broker at each of `addresses`."""

    def has_brokers() -> bool:
        with contextlib.suppress(OSError, EOFError, wire.Closed), wire.Connection(bootstrap, 5) as connection:
            reply = connection.request(wire.METADATA, 1, wire.array([]))
            brokers = reply.array(lambda: (reply.i32(), reply.string(), reply.i32(), reply.string()))
            return bool(brokers) and {f"{host}:{port}" for _id, host, port, _rack in brokers}.issuperset(addresses)
        return False

    wait_started("the server", has_brokers, alive, log, Wait(seconds, every=0.05))


class Process:
    """One process of Strom. Its log is in `directory`."""

    def __init__(self, name: str, command: list[str], directory: pathlib.Path) -> None:
        self.name, self.command = name, command
        directory.mkdir(parents=True, exist_ok=True)
        self.log = directory / f"{name}.log"
        self.settings: list[str] = []  # key=value, applied at the next start
        self.process: subprocess.Popen[bytes] | None = None

    def spawn(self) -> None:
        settings = [word for setting in self.settings for word in ("--set", setting)]
        self.process = spawn([*self.command, *settings], self.log, start_new_session=True)

    def replace_binary(self, binary: str) -> None:
        """Applies at the next start."""
        self.command[0] = binary

    def names(self) -> list[str]:
        return [self.name]

    def pids(self) -> dict[str, int]:
        return {self.name: self.process.pid} if self.process else {}

    def logs(self) -> list[pathlib.Path]:
        return [self.log]

    def dead(self) -> list[str]:
        return [] if self.process and self.process.poll() is None else [self.name]

    def kill(self, _name: str | None = None) -> None:
        assert self.process, f"{self.name} was never started"
        self.process.kill()
        self.process.wait()

    def stop(self) -> float:
        """Stops the server cleanly. Returns the time in seconds. Fails if the server does not exit."""
        started = time.monotonic()
        if self.process and not self.dead():
            self.process.send_signal(signal.SIGTERM)
            try:
                self.process.wait(STOP_SECONDS)
            except subprocess.TimeoutExpired:
                self.kill()
                raise RuntimeError(f"{self.name} did not exit within {STOP_SECONDS} s of SIGTERM") from None
        return time.monotonic() - started


class Standalone(Process):
    """`strom standalone`: controller, broker and gateway in one process."""

    def __init__(self, binary: str, directory: str | pathlib.Path) -> None:
        base = free_base_port()
        self.bootstrap, self.admin = f"127.0.0.1:{base}", f"127.0.0.1:{base + 1}"
        command = [binary, "standalone", "--data-dir", f"{directory}/data", "--kafka", self.bootstrap, "--admin", self.admin]
        super().__init__("standalone", command, pathlib.Path(directory))

    def start(self, _name: str | None = None) -> None:
        self.spawn()
        wait_ready(self.bootstrap, lambda: not self.dead(), self.log)


class Cluster:
    """Separate controllers, brokers and gateways, started by scripts/cluster. One of each by default."""

    def __init__(self, binary: str, directory: str | pathlib.Path, controllers: int = 1, brokers: int = 1, gateways: int = 1) -> None:
        self.counts = {"controller": controllers, "broker": brokers, "gateway": gateways}
        self.directory = pathlib.Path(directory)
        self.directory.mkdir(parents=True, exist_ok=True)
        self.base = free_base_port()
        self.environment = os.environ | {"STROM_BIN": binary}
        self.settings: list[str] = []  # key=value, applied at the first start
        self.bootstrap = f"127.0.0.1:{self.base}"

    def _script(self, *arguments: str, seconds: float = 90, settings: Sequence[str] = ()) -> str:
        command = [str(ROOT / "scripts" / "cluster"), *arguments, "--dir", str(self.directory), "--", *settings]
        with open(self.directory / "script.log", "ab") as log:
            done = subprocess.run(
                command, env=self.environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log,
                timeout=seconds, text=True, check=False,
            )
        if done.returncode:
            text = tail(self.directory / "script.log")
            raise RuntimeError(f"scripts/cluster {' '.join(arguments)} failed with {done.returncode}:\n{text}")
        return done.stdout

    def start(self, name: str | None = None) -> None:
        if name:
            role, number = name.rsplit("-", 1)
            self._script("restart", role, number)
        else:
            counts = [word for role, count in self.counts.items() for word in (f"--{role}s", str(count))]
            out = self._script("up", "--base-port", str(self.base), *counts, settings=self.settings)
            self.bootstrap = out.strip().splitlines()[-1]
        wait_ready(self.bootstrap, lambda: not self.dead(), self.directory / "logs")

    def replace_binary(self, binary: str) -> None:
        """Applies at the next start."""
        self.environment["STROM_BIN"] = binary

    def names(self) -> list[str]:
        most = max(self.counts.values())
        return [f"{role}-{n}" for n in range(most) for role, count in self.counts.items() if n < count]

    def pids(self) -> dict[str, int]:
        return cluster_pids(self.directory)

    def logs(self) -> list[pathlib.Path]:
        return sorted((self.directory / "logs").glob("*.log"))

    def dead(self) -> list[str]:
        pids = self.pids()
        return [name for name in self.names() if name not in pids or not is_running(pids[name])]

    def kill(self, name: str) -> None:
        role, number = name.rsplit("-", 1)
        self._script("kill", role, number)

    def stop(self) -> float:
        """Stops all processes cleanly. Returns the time in seconds. Fails if one of them does not exit."""
        started = time.monotonic()
        if (self.directory / "pids").exists():
            self._script("down", seconds=300)
            killed = re.search(r"cluster: (\S+) does not stop", (self.directory / "script.log").read_text(errors="replace"))
            if killed:
                raise RuntimeError(f"{killed[1]} did not exit after SIGTERM")
        return time.monotonic() - started


class GatewaysInBrokers:
    """Three controllers, and three brokers that each run a gateway in their process. Clients reach each broker through
    its own gateway. The admin ports, internal endpoints and replication settings are those of scripts/cluster."""

    NODES = 3
    REPLICATION = [
        "default.replication.factor=3", "min.insync.replicas=2", "offsets.topic.replication.factor=3",
        "transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2",
    ]

    def __init__(self, binary: str, directory: pathlib.Path) -> None:
        self.binary, self.directory, self.base = binary, directory.resolve(), free_base_port()
        self.addresses = [f"127.0.0.1:{self.base + n}" for n in range(self.NODES)]
        self.bootstrap = ",".join(self.addresses)
        self.settings: list[str] = []  # key=value, applied at the start
        self.controllers: list[Process] = []
        self.brokers: list[Process] = []

    def _endpoint(self, role: str, n: int) -> str:
        path = str(self.directory / "sock" / f"{role}-{n}.sock")
        return f"unix://{path}" if len(path) < 100 else f"127.0.0.1:{self.base + (95 if role == 'broker' else 90) + n}"

    def _spawn(self, role: str, n: int, settings: list[str]) -> Process:
        name, admin_port = f"{role}-{n}", self.base + (60 if role == "broker" else 50) + n
        process = Process(name, [self.binary, "server", "--admin", f"127.0.0.1:{admin_port}"], self.directory / "logs")
        own = [f"log.dirs={self.directory / name}", f"strom.grpc.listener={self._endpoint(role, n)}"]
        process.settings = [*own, *self.REPLICATION, *settings, *self.settings]
        process.spawn()
        return process

    def start(self) -> None:
        (self.directory / "sock").mkdir(parents=True, exist_ok=True)
        voters = ",".join(f"{9000 + n}@{self._endpoint('controller', n)}" for n in range(self.NODES))
        cluster_id = base64.urlsafe_b64encode(os.urandom(16)).decode().rstrip("=")
        self.settings += [f"strom.controller.bootstrap={voters}", f"strom.cluster.id={cluster_id}"]
        for n in range(self.NODES):
            self.controllers.append(self._spawn("controller", n, [f"node.id={9000 + n}", "process.roles=controller"]))
        for n in range(self.NODES):
            self.brokers.append(self._spawn("broker", n, [f"node.id={n}", "process.roles=broker,gateway", *self.broker_settings(n)]))
        self.wait_ready()

    def broker_settings(self, n: int) -> list[str]:
        return [f"{key}=PLAINTEXT://{self.addresses[n]}" for key in ("listeners", "strom.kafka.direct.listeners")]

    def wait_ready(self) -> None:
        for broker, address in zip(self.brokers, self.addresses):
            wait_ready(address, lambda: not broker.dead(), broker.log, addresses=self.addresses)

    def pids(self) -> dict[str, int]:
        return {name: pid for node in [*self.controllers, *self.brokers] for name, pid in node.pids().items()}

    def stop(self) -> None:
        """Stops the brokers, and then the controllers. Stops all of them even if one does not exit in time."""
        with contextlib.ExitStack() as stopping:
            for node in [*self.controllers, *self.brokers]:
                stopping.callback(node.stop)


FORMS: dict[str, Callable[[str, pathlib.Path], Standalone | Cluster]] = {
    "standalone": Standalone,
    "cluster": Cluster,
    "cluster3": lambda binary, directory: Cluster(binary, directory, 3, 3, 2),
}
