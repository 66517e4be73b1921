"""The processes of a cluster. Unlike scripts/cluster, it gives each process its own clock and settings, and starts no
other programs to watch them."""

import base64
import os
import pathlib
import re
import signal
import subprocess
from collections.abc import Callable

from harness import ROOT
from harness.ports import ADMIN_OFFSET, DIRECT
from harness.processes import faults, spawn
from harness.waiting import Wait

Node = tuple[str, int]
SHIMS = ROOT / "tests/harness/shim"
DEADLINE_S = 90
MUTANT_VARIABLE = "CHAOS_MUTANT"
MUTANTS = ("lineage", "safe-mode", "cluster-settings", "cluster-time", "store-id", "manifest-id")


def environment(access_key: str) -> dict[str, str]:
    """An environment without settings, proxies and credentials of the user. With keys, no process looks for others."""
    return {"PATH": os.environ["PATH"], "AWS_ACCESS_KEY_ID": access_key, "AWS_SECRET_ACCESS_KEY": "secret"}


def compile_c(source: pathlib.Path, output: pathlib.Path) -> None:
    """Builds a library if `output` ends with .so, and otherwise a program."""
    flags = ["-std=gnu23", "-O1", "-Wall", "-Wextra", "-Werror", *(["-shared", "-fPIC"] if output.suffix == ".so" else [])]
    subprocess.run(["gcc", *flags, "-o", output, source], check=True, timeout=DEADLINE_S)


class NodeProcesses:
    """Controllers, brokers and gateways. They use 100 ports for each gateway, as with scripts/cluster."""

    # Raised if a process does not start.
    failure: type[Exception] = RuntimeError

    def __init__(
        self, directory: pathlib.Path, binary: pathlib.Path, base_port: int, controllers: int = 1, brokers: int = 3, gateways: int = 1
    ) -> None:
        self.dir, self.binary, self.base_port = directory, binary, base_port
        self.controllers = [("controller", n) for n in range(controllers)]
        self.brokers = [("broker", n) for n in range(brokers)]
        self.gateways = [("gateway", n) for n in range(gateways)]
        self.all = [*self.controllers, *self.brokers, *self.gateways]
        self.cluster_id = base64.b64encode(os.urandom(16), b"A_").decode().rstrip("=")
        self.bootstrap = f"127.0.0.1:{base_port}"
        # These apply to processes that start later.
        self.settings: dict[str, object] = {}
        # Each is called at every start of a process, and returns further settings for it. None removes a key.
        self.own_settings: list[Callable[[Node], dict[str, object]]] = []
        self.access_key = "strom"
        self.clock_offsets: dict[Node, int] = {}
        self.records_syncs = False
        # The safeguard that a debug build switches off.
        self.mutant: str | None = None
        # Writes fail after a signal, and the folder `store` while the file `store.fails` exists. See shim/io_errors.c.
        self.has_io_errors = False
        # Each process gets its address as its host name and as the source of its connections. That needs harness.network.
        self.has_separate_hosts = False
        self.sync_delays_us: dict[Node, int] = {}
        # Further variables and preloaded libraries for all processes.
        self.variables: dict[str, str] = {}
        self.libraries: list[str] = []
        # Each process gets its own session. The kernel divides the CPUs between sessions.
        self.has_sessions = False
        self.processes: dict[Node, subprocess.Popen[bytes]] = {}
        self.is_destroyed = False
        (self.dir / "logs").mkdir(parents=True)

    def data_dir(self, node: Node) -> pathlib.Path:
        return self.dir / f"{node[0]}-{node[1]}"

    def log_file(self, node: Node) -> pathlib.Path:
        return self.dir / "logs" / f"{node[0]}-{node[1]}.log"

    def broker_address(self, broker: int) -> str:
        return f"127.0.0.1:{self.base_port + 1 + broker}"

    def host(self, node: Node) -> str:
        return "127.0.0.1"

    def node_id(self, node: Node) -> int:
        return node[1] + (9000 if node[0] == "controller" else 0)

    def grpc_port(self, node: Node) -> int:
        return self.base_port + (95 if node[0] == "broker" else 90) + node[1]

    def admin(self, node: Node) -> str:
        return f"{self.host(node)}:{self.base_port + ADMIN_OFFSET[node[0]] + node[1]}"

    def _grpc(self, node: Node) -> str:
        return f"{self.host(node)}:{self.grpc_port(node)}"

    def _command(self, node: Node) -> list[str]:
        role, n = node
        port = self.base_port + 100 * n
        voters = ",".join(f"{self.node_id(voter)}@{self._grpc(voter)}" for voter in self.controllers)
        storage = ["--data-dir", self.data_dir(node), "--grpc", self._grpc(node)]
        own = {
            "controller": ["--node-id", self.node_id(node), *storage, "--voters", voters],
            "broker": ["--node-id", self.node_id(node), *storage, "--controllers", voters],
            "gateway": ["--kafka", f"127.0.0.1:{port}", "--broker-ports", port + 1, "--controllers", voters],
        }[role]
        values = self.settings | {key: value for source in self.own_settings for key, value in source(node).items()}
        settings = [word for key, value in values.items() if value is not None for word in ("--set", f"{key}={value}")]
        command = [self.binary, role, *own, "--cluster-id", self.cluster_id, "--admin", self.admin(node), *settings]
        return list(map(str, command))

    def _shim(self, name: str) -> str:
        library = self.dir / f"{name}.so"
        if not library.exists():
            compile_c(SHIMS / f"{name}.c", library)
        return str(library)

    def launch(self, node: Node) -> None:
        variables, shims = environment(self.access_key) | self.variables, list(self.libraries)
        if self.mutant:
            variables[MUTANT_VARIABLE] = self.mutant
        if offset := self.clock_offsets.get(node):
            shims.append(self._shim("clock"))
            variables["CHAOS_CLOCK_OFFSET_S"] = str(offset)
        if delay := self.sync_delays_us.get(node, 3000 if self.records_syncs and node not in self.gateways else 0):
            shims.append(self._shim("synced"))
            root = self.data_dir(node)
            variables |= {"CHAOS_SYNC_ROOT": str(root), "CHAOS_SYNC_LOG": f"{root}.synced", "CHAOS_SYNC_DELAY_US": str(delay)}
        if self.has_io_errors:
            shims.append(self._shim("io_errors"))
            variables["CHAOS_FOLDER"] = str(self.dir / "store")
        if self.has_separate_hosts:
            shims.append(self._shim("host"))
            variables["CHAOS_HOST"] = self.host(node)
        if self.is_destroyed:
            raise self.failure("the run has ended")
        variables["LD_PRELOAD"] = " ".join(shims)
        self.processes[node] = spawn(self._command(node), self.log_file(node), env=variables, start_new_session=self.has_sessions)

    def start(self, *nodes: Node) -> None:
        """Starts the processes, and waits until they are ready."""
        for node in nodes:
            self.launch(node)
        self.wait_until_ready(*nodes)

    def wait_until_ready(self, *nodes: Node) -> None:
        wait_for = Wait(DEADLINE_S, every=0.15, tolerated=(Exception,), failure=self.failure)
        for node in nodes:
            wait_for(f"{node[0]}-{node[1]} is ready", lambda: self._is_ready(node))

    def _expect_running(self, node: Node) -> None:
        if self.processes[node].poll() is not None:
            last_lines = self.log_file(node).read_text(errors="replace")[-400:]
            raise self.failure(f"{node[0]}-{node[1]} has exited: {last_lines}")

    def _is_ready(self, node: Node) -> bool:
        self._expect_running(node)
        return self.get(node, "/readyz") is not None

    def get(self, node: Node, path: str) -> str:
        with DIRECT.open(f"http://{self.admin(node)}{path}", timeout=5) as reply:
            return str(reply.read(), "utf-8")

    def metric(self, node: Node, name: str) -> int:
        """The sum over all labels."""
        return sum(map(int, re.findall(rf"^{name}(?:{{.*}})? (\d+)", self.get(node, "/metrics"), re.MULTILINE)))

    def stop(self, *nodes: Node, sign: signal.Signals = signal.SIGKILL) -> None:
        for node in nodes:
            self.processes[node].send_signal(sign)
        for node in nodes:
            self.processes[node].wait(DEADLINE_S)

    def restart(self, node: Node) -> None:
        self.stop(node, sign=signal.SIGTERM)
        self.start(node)

    def destroy(self) -> None:
        self.is_destroyed = True
        self.stop(*self.processes)

    def panics(self) -> list[str]:
        return faults(sorted((self.dir / "logs").glob("*.log")))
