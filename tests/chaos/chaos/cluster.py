"""A cluster of processes that scripts/cluster manages: kill, stop, pause, restart, and status."""

import collections
import json
import logging
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import threading
import time
import urllib.request

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness import ROOT, processes
from harness.ports import ADMIN_OFFSET
from harness.waiting import Wait

SCRIPT = ROOT / "scripts" / "cluster"
ROLES = {"controller": 3, "broker": 3, "gateway": 2}


class ScenarioFailed(Exception):
    """A deadline has passed, or a check has failed."""


# A stopped server may cause any exception.
wait_for = Wait(60, tolerated=(Exception,), failure=ScenarioFailed)
_STOP_EVENTS = []


def stop_event():
    """Returns an event that stops the threads of a client. It is set at the latest when the scenario ends."""
    _STOP_EVENTS.append(threading.Event())
    return _STOP_EVENTS[-1]


def stop_clients():
    while _STOP_EVENTS:
        _STOP_EVENTS.pop().set()


class Cluster:
    """Three controllers, three brokers and two gateways in one directory."""

    nodes = [(role, n) for role, count in ROLES.items() for n in range(count)]
    replication_factor = 3
    # Further settings for clients.
    login = {}

    def __init__(self, directory, binary, base_port, settings=(), wrapper=None):
        self.dir = pathlib.Path(directory)
        self.dir.mkdir(parents=True, exist_ok=True)
        self.base_port = base_port
        self.settings = list(settings)
        self.binary = self.dir / "strom"
        if not self.binary.exists():
            shutil.copy2(binary, self.binary)
        self.environment = dict(os.environ)
        self.use(wrapper(self) if wrapper else self.binary)
        self.bootstrap = ""
        self._admin = None
        self._readers = {}

    def use(self, binary):
        """Sets the binary for processes that start later."""
        self.environment["STROM_BIN"] = str(binary)

    def script(self, *arguments, seconds=90):
        """Runs scripts/cluster and returns its standard output. If it fails, raises ScenarioFailed with the end of its
        output."""
        command = [str(SCRIPT), *map(str, arguments), "--dir", str(self.dir)]
        if arguments[0] == "up":
            command += ["--base-port", str(self.base_port)]
            command += ["--", *self.settings] if self.settings else []
        done = subprocess.run(
            command, env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True,
            timeout=seconds, check=False,
        )
        if done.returncode:
            raise ScenarioFailed(f"{' '.join(map(str, arguments))}: {done.stderr.strip()[-600:]}")
        return done.stdout

    def up(self):
        for n in range(ROLES["gateway"]):
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", self.base_port + 100 * n)) == 0:
                    raise ScenarioFailed(f"port {self.base_port + 100 * n} is in use, probably by another cluster")
        self.bootstrap = self.script("up").strip().splitlines()[-1]
        return self.bootstrap

    def down(self):
        self.script("down", seconds=120)

    def destroy(self):
        """Kills all processes of this cluster that are still running."""
        for pid in self.pids().values():
            for sign in (signal.SIGCONT, signal.SIGKILL):
                try:
                    os.kill(pid, sign)
                except ProcessLookupError:
                    pass
        for pid in self.pids().values():
            deadline = time.monotonic() + 10
            while pathlib.Path(f"/proc/{pid}/fd").exists() and processes.is_running(pid) and time.monotonic() < deadline:
                time.sleep(0.02)

    def pids(self):
        return processes.cluster_pids(self.dir)

    def signal(self, role, n, sign):
        """Sends a signal. Returns the monotonic time immediately before it."""
        pid = self.pids()[f"{role}-{n}"]
        at = time.monotonic()
        os.kill(pid, sign)
        return at

    def kill(self, role, n):
        """Kills a process with SIGKILL. Returns the monotonic time of the signal."""
        at = self.signal(role, n, signal.SIGKILL)
        self.script("kill", role, n)
        return at

    def stop(self, role, n):
        self.script("stop", role, n)

    def pause(self, role, n):
        return self.signal(role, n, signal.SIGSTOP)

    def resume(self, role, n):
        return self.signal(role, n, signal.SIGCONT)

    def restart(self, role, n):
        self.script("restart", role, n)

    def gateway_address(self, n):
        return f"127.0.0.1:{self.base_port + 100 * n}"

    @property
    def admin(self):
        if self._admin is None:
            self._admin = AdminClient({
                **self.login, "bootstrap.servers": self.bootstrap, "socket.timeout.ms": 10000, "logger": client_logger(),
                "reconnect.backoff.max.ms": 500,
            })
        return self._admin

    def create_topic(self, name, partitions=6, config=None, seconds=20):
        config = {"min.insync.replicas": str(self.replication_factor // 2 + 1), **(config or {})}
        topic = NewTopic(name, partitions, self.replication_factor, config=config)
        made = self.admin.create_topics([topic], operation_timeout=seconds, request_timeout=seconds)
        made[name].result(seconds + 5)
        wait_for(f"leaders of {name}", lambda: all(p.leader >= 0 for p in self.partitions(name).values()), 20)

    def partitions(self, topic):
        """Returns {partition: metadata with leader, replicas and isrs}."""
        found = self.admin.list_topics(topic, timeout=5).topics[topic]
        if found.error:
            raise RuntimeError(str(found.error))
        return found.partitions

    def wait_in_sync(self, topic, seconds=60):
        """Waits until all replicas of all partitions are in sync. Returns the time in seconds."""
        start = time.monotonic()

        def full():
            parts = self.partitions(topic).values()
            return parts and all(len(p.isrs) == len(p.replicas) and p.leader >= 0 for p in parts)

        wait_for(f"all replicas of {topic} in sync", full, seconds, every=0.05)
        return time.monotonic() - start

    def committed(self, group, topic, count):
        """Returns {partition: committed offset} of a group. Uses a consumer that does not join the group, because the
        admin client of librdkafka 2.16 fails an assertion (`eonce->refcnt > 0`) when the coordinator's connection
        breaks."""
        reader = self._readers.get(group)
        if reader is None:
            reader = self._readers[group] = Consumer({
                **self.login, "bootstrap.servers": self.bootstrap, "group.id": group, "enable.auto.commit": False,
                "logger": client_logger(), "reconnect.backoff.max.ms": 500,
            })
        found = reader.committed([TopicPartition(topic, p) for p in range(count)], timeout=5)
        if any(p.error for p in found):
            raise RuntimeError("OffsetFetch returned errors")
        return {p.partition: p.offset for p in found if p.offset >= 0}

    def controller_leader(self, seconds=5):
        """Returns the number of the active controller, from `strom quorum status`."""
        done = subprocess.run(
            [str(self.binary), "quorum", "status", "-b", self.bootstrap, "-o", "json", "--timeout", f"{seconds}s"],
            capture_output=True, text=True, timeout=seconds + 5, check=False,
        )
        if done.returncode:
            raise RuntimeError(done.stderr.strip()[-300:])
        return leader_of(json.loads(done.stdout)) - 9000

    def get(self, role, n, path, seconds=2):
        """Returns a page of the admin port of a process."""
        port = self.base_port + ADMIN_OFFSET[role] + n
        with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=seconds) as reply:
            return reply.read().decode()

    def status(self, role, n):
        """Returns /status of a process, for failure reports."""
        return self.get(role, n, "/status")

    def panics(self):
        """Returns log lines that show a bug in the server, also while faults are injected."""
        return processes.faults(sorted((self.dir / "logs").glob("*.log")))


def leader_of(status):
    """Returns the node id of the leader from the JSON of `strom quorum status`."""
    for key in ("leader", "leader_id", "leaderId"):
        if key in status:
            return int(status[key])
    raise RuntimeError(f"no leader in {status}")


class RecentLogLines(logging.Handler):
    """Keeps the last log lines of the clients for failure reports."""

    def __init__(self, lines=4000):
        super().__init__()
        self.lines = collections.deque(maxlen=lines)

    def emit(self, record):
        self.lines.append(f"{time.strftime('%H:%M:%S')} {record.getMessage()}")


CLIENT_LOG = RecentLogLines()


def client_logger():
    """Returns a logger that keeps only the last lines, because the clients lose their connections on purpose."""
    logger = logging.getLogger("chaos.client")
    if CLIENT_LOG not in logger.handlers:
        logger.addHandler(CLIENT_LOG)
        logger.setLevel(logging.DEBUG)
        logger.propagate = False
    return logger
