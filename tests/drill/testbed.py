"""A cluster with healthy traffic, a backup, a tiered topic, schemas, a mirror, logins and ACLs, and a console that is open in a browser."""

import contextlib
import json
import os
import pathlib
import shlex
import shutil
import subprocess
import tempfile
import time

from clients import Clients

from harness import ROOT, servers
from harness.authority import Authority
from harness.nodes import NodeProcesses
from harness.processes import spawn
from harness.results import Missing
from harness.waiting import Wait

CONSOLE_TESTS = ROOT / "tests/console"
SETTINGS = {
    "default.replication.factor": 3, "min.insync.replicas": 2, "offsets.topic.num.partitions": 6,
    "transaction.state.log.num.partitions": 6, "log.retention.check.interval.ms": 2000, "strom.backup.enable": "true",
    "authorizer.class.name": "StandardAuthorizer", "super.users": "User:ANONYMOUS", "sasl.enabled.mechanisms": "SCRAM-SHA-256",
    "remote.log.storage.system.enable": "true",
}
SMALL_DISK = ("broker", 2)
wait_for = Wait(60, tolerated=(Exception,))


class Testbed:
    def __init__(self, base_port, is_busy):
        self.binary, self.base_port = pathlib.Path(os.environ.get("STROM_BIN") or servers.find_binary(True)), base_port
        self.bootstrap = f"127.0.0.1:{base_port},127.0.0.1:{base_port + 100}"
        self.sasl_bootstrap, self.source_address = f"127.0.0.1:{base_port + 10}", f"127.0.0.1:{base_port + 30}"
        self.clients, self.closers = Clients(self.bootstrap), contextlib.ExitStack()
        # These are true of the machine.
        of_busy_machine = {"slow-disk", "slow-link", "slow-node", "not-checked"}
        self.ignored = {"nearly-full-disk", "shared-file-system"} | (of_busy_machine if is_busy else set())

    def __enter__(self):
        names = (os.environ.get("CHROMIUM", "chromium"), "chromium-browser", "google-chrome")
        chromium = next(filter(None, map(shutil.which, names)), None)
        if not (chromium and shutil.which("node")):
            raise Missing("Node or Chromium (apt-get install nodejs npm chromium)")
        with contextlib.ExitStack() as self.closers:
            self.dir = pathlib.Path(self.closers.enter_context(tempfile.TemporaryDirectory(prefix="strom-drill-")))
            self.has_own_disks = self._mount(self.dir, "4g")
            self._start_cluster()
            self._start_traffic()
            self._open_console(chromium)
            self.closers = self.closers.pop_all()
        return self

    def __exit__(self, *_):
        self.closers.close()

    def _mount(self, directory, size):
        directory.mkdir(exist_ok=True)
        is_mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", directory], capture_output=True).returncode == 0
        if is_mounted:
            self.closers.callback(subprocess.run, ["umount", "--lazy", directory])
        return is_mounted

    def _kill_at_end(self, process):
        self.closers.callback(lambda: (process.kill(), process.wait()))
        return process

    def _start_cluster(self):
        self.nodes = NodeProcesses(self.dir, self.binary, self.base_port, controllers=3, gateways=2)
        self._mount(self.nodes.data_dir(SMALL_DISK), "512m")
        self.authority, self.bucket = Authority(self.dir, "ca"), self.dir / "bucket"
        self.bucket.mkdir()
        self.nodes.settings = SETTINGS | {
            "strom.object.store.url": self.bucket.as_uri(), "strom.mirror.config.dir": self.dir,
            "ssl.keystore.location": self.authority.issue("gateway"),
        }
        self.nodes.own_settings.append(self._own_settings)
        self.closers.callback(self.nodes.destroy)
        self.nodes.start(*self.nodes.all)
        self.start_source()
        (self.dir / "old.properties").write_text(f"bootstrap.servers={self.source_address}\n")

    def _own_settings(self, node):
        if self.nodes.sync_delays_us.get(node):
            # The delay applies to syncs, but not to the direct writes of the write-ahead log.
            return {"strom.log.wal.bytes": 0}
        if node == ("broker", 1):
            return {"log.dirs": f"{self.nodes.data_dir(node)},{self.dir / 'second-disk'}"}
        ports = {name: self.base_port + 100 * node[1] + 10 * n for n, name in enumerate(["PLAINTEXT", "SASL_PLAINTEXT", "SSL"])}
        listeners = {
            "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items()),
            "strom.kafka.broker.ports": ",".join(f"{name}:{port + 1}" for name, port in ports.items()),
            "strom.schema.registry.listener": f"PLAINTEXT://127.0.0.1:{self.base_port + 100 * node[1] + 9}",
        }
        return listeners if node[0] == "gateway" else {}

    def start_source(self):
        options = ["--data-dir", self.dir / "source", "--admin", "127.0.0.1:0", "--console", "none"]
        listeners = ["--set", f"listeners=PLAINTEXT://{self.source_address}", "--set", "strom.schema.registry.listener="]
        self.source = self._kill_at_end(spawn([self.binary, "standalone", *options, *listeners], self.dir / "source.log"))
        wait_for("the mirror's source", lambda: self.strom("topic create legacy --if-not-exists", self.source_address) is not None)

    def _start_traffic(self):
        (self.dir / "order.json").write_text('{"type": "object"}')
        for command in [
            f"schema register orders-value {self.dir / 'order.json'} --type json",
            "topic create archive --config remote.storage.enable=true --config local.retention.ms=1000 --config segment.ms=5000",
            "topic create orders --partitions 6", "topic create payments --partitions 3", "topic create jobs", "topic create idle",
            "topic create prices --config cleanup.policy=compact", "topic create imports", "mirror create old",
            "user add shop --password secret --mechanism SCRAM-SHA-256", "acl add --allow-principal User:shop --producer --topic prices",
            "quota alter --user shop --set producer_byte_rate=10000000",
        ]:
            self.strom(command)
        self.strom("produce imports", text="record\n" * 100)
        self.strom("consume imports --group importer --from-beginning -n 100")
        self.billing = {}
        for thread in [
            self.clients.producer("orders"), self.clients.consumer("orders", "billing", self.billing),
            self.clients.consumer("orders", "audit", settings={"group.protocol": "consumer"}),
            self.clients.producer("payments", 10, settings={"transactional.id": "cashier"}), self.clients.consumer("payments", "ledger"),
            self.clients.producer("jobs", 10), self.clients.share_consumer("jobs", "workers"), self.clients.producer("archive", 2),
            self.clients.producer("prices", 4, settings=self.login("secret")), Clients(self.source_address).producer("legacy", 4),
        ]:
            self.closers.enter_context(thread)
        for group in ["billing", "audit", "ledger"]:
            self.wait_until_keeps_up(group)

    def _open_console(self, chromium):
        # The console's tests may be installing it at the same time.
        subprocess.run(["flock", "package.json", "sh", "-c", "test -d node_modules/playwright-core || npm ci --silent"], cwd=CONSOLE_TESTS, check=True)
        address = f"127.0.0.1:{self.base_port + 40}"
        console = subprocess.Popen([self.binary, "console", "-b", self.bootstrap, "--listen", address], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self._kill_at_end(console).stdout.readline()
        self.browser = subprocess.Popen(
            ["node", CONSOLE_TESTS / "first-finding.js", f"http://{address}/"],
            env=os.environ | {"CHROMIUM": chromium}, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
        )
        self.closers.callback(self.browser.communicate, timeout=60)

    def login(self, password):
        sasl = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "shop", "sasl.password": password}
        return sasl | {"bootstrap.servers": self.sasl_bootstrap, "client.id": "shop-1"}

    def strom(self, command, bootstrap=None, text="", check=True):
        words = [self.binary, *shlex.split(command), "-b", bootstrap or self.bootstrap]
        done = subprocess.run(words, input=text, capture_output=True, text=True, timeout=120)
        if check and done.returncode:
            raise OSError(f"{command}: {done.stderr}")
        return done.stdout

    def _json(self, command):
        return json.loads(self.strom(f"{command} -o json", check=False) or "null")

    def _relevant(self, findings):
        return [finding for finding in findings if finding["kind"] not in self.ignored]

    def findings(self):
        return self._relevant(self._json("cluster health")["findings"])

    def findings_of(self, tool):
        """`tool` is doctor, top or the name of a group."""
        if tool == "doctor":
            return self._relevant([result["finding"] for result in self._json("cluster doctor") if "finding" in result])
        described = self._json("top --interval 10ms") if tool == "top" else (self._json(f"group describe {tool}") or [None])[0]
        return self._relevant(described["findings"] if described else [])

    def other_warnings(self):
        """The warnings of the doctor's own checks, which are no findings. Its failures are left out, because it fails on
        purpose until all replicas are in sync."""
        return [result for result in self._json("cluster doctor") if result["verdict"] == "warning" and "finding" not in result]

    def shown_findings(self, screenshots=""):
        print(screenshots, file=self.browser.stdin, flush=True)
        return self._relevant(json.loads(self.browser.stdout.readline()))

    def wait_until_keeps_up(self, group):
        def keeps_up():
            described = self._json(f"group describe {group}")
            has_committed = described and any(one["committed_offset"] for one in described[0]["partitions"])
            return has_committed and described[0]["pace"]["type"] == "keeps_up"

        wait_for(f"{group} keeps up", keeps_up, 120, every=1)

    def restart_all(self):
        for node in self.nodes.all:
            self.nodes.restart(node)
            self.strom("cluster health --exit-when-healthy")
            time.sleep(3)
