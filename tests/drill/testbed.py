"""A cluster with healthy traffic, a backup, a tiered topic, schemas, a mirror, logins and ACLs, and a console that is open in a browser.

As in any large cluster, it has some problems that nobody repairs.
"""

import contextlib
import json
import os
import pathlib
import shlex
import shutil
import subprocess
import tempfile

from clients import Clients
from confluent_kafka.admin import AdminClient, NewTopic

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
LISTENERS = ["PLAINTEXT", "SASL_PLAINTEXT", "SSL", "SASL_SSL"]
# The kinds of the permanent findings, and a name in their causes.
NOISE = {"failed-login": "forgotten", "stopped-group": "abandoned", "expiring-certificate": "SASL_SSL"}
wait_for = Wait(60, tolerated=(Exception,))


class Testbed:
    def __init__(self, base_port, is_busy):
        self.binary, self.base_port = pathlib.Path(os.environ.get("STROM_BIN") or servers.find_binary(True)), base_port
        self.bootstrap = f"127.0.0.1:{base_port},127.0.0.1:{base_port + 100}"
        self.sasl_bootstrap, self.source_address = f"127.0.0.1:{base_port + 10}", f"127.0.0.1:{base_port + 41}"
        self.clients, self.closers = Clients(self.bootstrap), contextlib.ExitStack()
        # Settings of single nodes, for their next start.
        self.overrides = {}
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

    def enlarge_small_disk(self):
        subprocess.run(["mount", "-o", "remount,size=1g", self.nodes.data_dir(SMALL_DISK)], check=True)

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
            "listener.name.sasl_ssl.ssl.keystore.location": self.authority.issue("partners", days=20),
        }
        self.nodes.own_settings += [self._own_settings, lambda node: self.overrides.get(node, {})]
        self.closers.callback(self.nodes.destroy)
        self.nodes.start(*self.nodes.all)
        self._start_forgotten_clients()
        self.start_source()
        (self.dir / "old.properties").write_text(f"bootstrap.servers={self.source_address}\n")

    def _start_forgotten_clients(self):
        """Each gateway has one, so that the problem keeps its age when a gateway restarts."""
        self.strom("user add forgotten --password new --mechanism SCRAM-SHA-256")
        for gateway in self.nodes.gateways:
            own = {"bootstrap.servers": f"127.0.0.1:{self._ports(gateway)['SASL_PLAINTEXT']}", "reconnect.backoff.max.ms": 2000}
            self.closers.enter_context(self.clients.producer("prices", 2, settings=self.login("old", "forgotten") | own))

    def _own_settings(self, node):
        if self.nodes.sync_delays_us.get(node):
            # The delay applies to syncs, but not to the direct writes of the write-ahead log.
            return {"strom.log.wal.bytes": 0}
        if node == ("broker", 1):
            return {"log.dirs": f"{self.nodes.data_dir(node)},{self.dir / 'second-disk'}"}
        listeners = {
            "listeners": self.listeners(node),
            "strom.kafka.broker.ports": ",".join(f"{name}:{port + 1}" for name, port in self._ports(node).items()),
            "strom.schema.registry.listener": f"PLAINTEXT://127.0.0.1:{self.base_port + 100 * node[1] + 9}",
        }
        return listeners if node[0] == "gateway" else {}

    def _ports(self, gateway):
        return {name: self.base_port + 100 * gateway[1] + 10 * n for n, name in enumerate(LISTENERS)}

    def listeners(self, gateway):
        return ",".join(f"{name}://127.0.0.1:{port}" for name, port in self._ports(gateway).items())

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
        self.strom("produce orders", text="{}\n")
        self.strom("consume orders --group abandoned --from-beginning -n 1")
        self.billing, self.shop = {}, self.clients.producer("orders")
        for thread in [
            self.shop, self.clients.consumer("orders", "billing", self.billing),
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

    def login(self, password, user="shop"):
        sasl = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": user, "sasl.password": password}
        # librdkafka asks again for a refused topic only when it refreshes its metadata.
        return sasl | {"bootstrap.servers": self.sasl_bootstrap, "client.id": f"{user}-1", "topic.metadata.refresh.interval.ms": 2000}

    def _run(self, words, bootstrap=None, text=""):
        variables = os.environ | {"STROM_BOOTSTRAP_SERVERS": bootstrap or self.bootstrap}
        return subprocess.run([self.binary, *words], env=variables, input=text, capture_output=True, text=True, timeout=120)

    def strom(self, command, bootstrap=None, text="", check=True, confirms=False):
        """`confirms` answers the question that the command would ask on a terminal."""
        words = shlex.split(command)
        if confirms and "--yes" not in words:
            words.insert(words.index("--") if "--" in words else len(words), "--yes")
        done = self._run(words, bootstrap, text)
        if check and done.returncode:
            raise OSError(f"{command}: {done.stderr}")
        return done.stdout

    @contextlib.contextmanager
    def undone_by(self, command):
        try:
            yield
        finally:
            self.strom(command, confirms=True)

    def topic(self, name, options=""):
        self.strom(f"topic create {name} {options}")
        return self.undone_by(f"topic delete {name}")

    def create_on_brokers(self, name, brokers, config):
        admin = AdminClient(self.clients.connection)
        admin.create_topics([NewTopic(name, 1, replica_assignment=[brokers], config=config)])[name].result(60)

    def _json(self, command):
        return json.loads(self.strom(f"{command} -o json", check=False) or "null")

    def _relevant(self, findings):
        return [finding for finding in findings if finding["kind"] not in self.ignored]

    def health(self):
        """The exit code of `cluster health`, and its findings."""
        done = self._run(["cluster", "health", "-o", "json"])
        return done.returncode, self._relevant(json.loads(done.stdout)["findings"])

    def findings(self):
        return self.health()[1]

    def findings_of(self, tool):
        """`tool` is doctor, top or the name of a group."""
        if tool == "doctor":
            return self._relevant([result["finding"] for result in self._json("cluster doctor") if "finding" in result])
        described = self._json("top --interval 10ms") if tool == "top" else self.group(tool)
        return self._relevant(described["findings"] if described else [])

    def doctor(self):
        """The doctor's exit code, and the warnings that only the doctor has."""
        done = self._run(["cluster", "doctor", "-o", "json"])
        warnings = [result for result in json.loads(done.stdout) if result["verdict"] == "warning"]
        return done.returncode, [one for one in warnings if "finding" not in one]

    def shown_findings(self, screenshots=""):
        print(screenshots, file=self.browser.stdin, flush=True)
        return self._relevant(json.loads(self.browser.stdout.readline()))

    def group(self, name):
        return (self._json(f"group describe {name}") or [None])[0]

    def partition(self, topic):
        return self._json(f"topic describe {topic} --offsets")[0]["partitions"][0]

    def wait_until_keeps_up(self, group):
        """Waits until the diagnosis knows how the group usually commits."""

        def keeps_up():
            described = self.group(group)
            has_committed = described and any(one["committed_offset"] for one in described["partitions"])
            return has_committed and described["pace"]["type"] == "keeps_up"

        wait_for(f"{group} keeps up", keeps_up, 120, every=1)

    def wait_until_caught_up(self, group):
        """Waits until the group has committed all records that exist now. This does not rely on the diagnosis."""

        def offsets(name):
            return {(one["topic"], one["partition"]): one[name] or 0 for one in self.group(group)["partitions"]}

        def has_caught_up():
            committed = offsets("committed_offset")
            # The last offset may be that of a transaction's marker.
            return any(committed.values()) and all(committed[key] >= end - 1 for key, end in ends.items())

        ends = wait_for(f"the partitions of {group}", lambda: offsets("end_offset"), every=0.5)
        wait_for(f"{group} catches up", has_caught_up, 120, every=0.5)

    def wait_until_works(self):
        self.shop.wait_until_works()
        self.wait_until_caught_up("billing")
