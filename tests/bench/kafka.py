"""Runs Apache Kafka from the jars that tests/compat downloads. Has the same interface as the servers in
tests/harness."""

import contextlib
import os
import pathlib
import subprocess
import uuid
from collections.abc import Sequence

from harness import servers
from harness.ports import free_base_port
from harness.processes import spawn
from harness.tools import COMPAT

CLASS_PATH = str(COMPAT / "java" / "target" / "libs" / "*")
# The same options as in Kafka's scripts. The last one keeps compiler threads alive, so that their CPU time can be read.
OPTIONS = [
    "-Xms1g", "-Xmx1g", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent", "-XX:-UseDynamicNumberOfCompilerThreads",
]
PROPERTIES = """process.roles={roles}
node.id={node}
controller.quorum.voters={voters}
listeners={listeners}
{advertised}
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT
log.dirs={directory}/{name}
offsets.topic.replication.factor={replicas}
transaction.state.log.replication.factor={replicas}
transaction.state.log.min.isr={in_sync}
min.insync.replicas={in_sync}
share.coordinator.state.topic.replication.factor={replicas}
share.coordinator.state.topic.min.isr={in_sync}
{more}
"""


class Kafka:
    """One node, or a cluster of as many controllers as brokers. `settings` are further lines of the properties file. With a
    certificate, a single node also has a TLS listener at `secured`."""

    def __init__(
        self, directory: pathlib.Path, brokers: int = 1, settings: Sequence[str] = (), certificate: pathlib.Path | None = None
    ) -> None:
        port = free_base_port()
        self.secured = f"127.0.0.1:{port + 100}"
        more = list(settings)
        if certificate:
            more += ["ssl.keystore.type=PEM", f"ssl.keystore.location={certificate}"]
        directory.mkdir(parents=True, exist_ok=True)
        self.log = directory / "kafka.log"
        self.bootstrap = ",".join(f"127.0.0.1:{port + n}" for n in range(brokers))
        self.settings: list[pathlib.Path] = []
        # Further environment variables of the servers.
        self.variables: dict[str, str] = {}
        self.processes: list[subprocess.Popen[bytes]] = []
        # Controllers have the ids after those of the brokers. A single node has both roles.
        first = 0 if brokers == 1 else 100
        voters = ",".join(f"{first + n}@127.0.0.1:{port + 50 + n}" for n in range(brokers))
        roles = ["broker,controller"] if brokers == 1 else ["controller", "broker"]
        for role in roles:
            for n in range(brokers):
                name = f"{role.replace(',', '-')}-{n}"
                client, controller = f"PLAINTEXT://127.0.0.1:{port + n}", f"CONTROLLER://127.0.0.1:{port + 50 + n}"
                client += f",SSL://{self.secured}" if certificate else ""
                listeners = {"broker": client, "controller": controller}.get(role, f"{client},{controller}")
                settings = directory / f"{name}.properties"
                settings.write_text(PROPERTIES.format(
                    roles=role, node=n if "broker" in role else first + n, voters=voters, listeners=listeners,
                    advertised=f"advertised.listeners={client}" if "broker" in role else "",
                    directory=directory, name=name, replicas=brokers, in_sync=2 if brokers > 1 else 1,
                    more="\n".join(more),
                ))
                self.settings.append(settings)

    def _command(self, *arguments: str) -> list[str]:
        return ["java", *OPTIONS, "-cp", CLASS_PATH, *arguments]

    def start(self) -> None:
        cluster = uuid.uuid4().hex[:22]
        with open(self.log, "ab") as log:
            for settings in self.settings:
                form = ["format", "--cluster-id", cluster, "--config", str(settings)]
                subprocess.run(self._command("kafka.tools.StorageTool", *form), stdout=log, stderr=log, check=True)
            for settings in self.settings:
                command = self._command("kafka.Kafka", str(settings))
                # As with Strom, each process has its own session, because the kernel divides the CPUs between sessions.
                self.processes.append(spawn(command, self.log, env=os.environ | self.variables, start_new_session=True))
        for address in self.bootstrap.split(","):
            servers.wait_ready(address, lambda: all(process.poll() is None for process in self.processes), self.log, seconds=180)

    def pids(self) -> list[int]:
        return [process.pid for process in self.processes]

    def compilers(self) -> list[pathlib.Path]:
        """The threads of the just-in-time compiler, as directories in /proc."""
        found = []
        for name in (name for pid in self.pids() for name in pathlib.Path(f"/proc/{pid}/task").glob("*/comm")):
            with contextlib.suppress(OSError):  # other threads can end meanwhile
                if "CompilerThre" in name.read_text():
                    found.append(name.parent)
        return found

    def live_bytes(self) -> int:
        """The size of all objects in use. The heap has a fixed size, so the resident memory does not show it."""
        total = 0
        for pid in self.pids():
            command = ["jcmd", str(pid), "GC.class_histogram"]
            done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=True)
            total += int(done.stdout.split()[-1])
        return total

    def stop(self) -> None:
        """Kills the processes. A clean shutdown with many partitions takes minutes, and the data is not used again."""
        for process in self.processes:
            process.kill()
            process.wait()
        self.processes.clear()
