"""Runs the script of the job strom-access against a Strom node."""

import contextlib
import os
import pathlib
import shlex
import subprocess
import tempfile

from rendering import manifests_of, pod_spec, with_values

from harness.sandbox import DEADLINE_S, Node, Processes
from harness.servers import find_binary

MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule required"
PASSWORD = "a\"b\\n'c $HOME `d` & ü\\"
# The same in a JAAS option of a properties file.
ESCAPED = PASSWORD.replace("\\", "\\" * 4).replace('"', '\\\\"')
# Stands in for the CLI. The folder `secret` has the keys of the Secret. A command fails if it begins with $FAILING.
STROM = """#!/bin/sh -e
case "$*" in "$FAILING"*) exit 1 ;; esac
[ "$1" = fill-secret ] || exec "$HOME/strom" "$@"
if [ "$2" != --replace ] && [ -e "$HOME/secret/access" ]; then cp "$HOME/secret/access" .; else cp access "$HOME/secret/"; fi
"""
READ, WRITE = (f"--allow-principal User:alice --operation {operation} --topic orders" for operation in ("Read", "Write"))
DENY = "--deny-principal User:alice --operation Read --topic orders"
SPELLINGS = [
    "--allow-principal alice --producer --idempotent --topic a --transactional-id t --resource-pattern-type Prefixed",
    "--allow-principal=User:bob --consumer --producer --topic b --topic '*' --group 'two  words' --cluster",
    "--allow-principal 'User:CN=a b,O=c' --allow-host 10.0.0.1 --allow-host ::1 --deny-principal User:* --deny-host 10.0.0.2 --topic * -y",
    "--allow-principal User:carol --operation describe-configs,Alter --operation=ALTER_CONFIGS --cluster --topic=c",
    "--allow-principal User:dave --delegation-token x --user-principal User:alice --group=-a=b",
]


class Release:
    """A node, and the Secret with the record."""

    def __init__(self, helm, processes):
        self.helm, self.processes, self.folder = helm, processes, processes.folder
        properties = ["sasl.enabled.mechanisms=SCRAM-SHA-512", f'sasl.jaas.config={MODULE} user_admin="{ESCAPED}";', "super.users=User:admin",
                      "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "strom.schema.registry.listener="]
        self.node = Node(processes, "node", "SASL_PLAINTEXT", "\n".join(properties), client("admin", ESCAPED))
        for name in ("bin", "secret", "passwords"):
            (self.folder / name).mkdir()
        (self.folder / "bin/strom").write_text(STROM)
        (self.folder / "bin/strom").chmod(0o755)
        self.record = self.folder / "secret/access"

    def run(self, users=(), acls=(), failing="nothing", objects=None, is_authorized=True, **sasl):
        values = {"sasl": {"enabled": True, "users": list(users), **sasl}, "authorization": {"enabled": is_authorized, "acls": list(acls)}}
        job = manifests_of(with_values(self.helm, values, "--skip-schema-validation", objects=objects))["Job", "test-strom-access"]
        script, = job["spec"]["template"]["spec"]["containers"][0]["args"]
        for user in users:
            (self.folder / "passwords" / user).write_text(PASSWORD)
        variables = {"PATH": f"{self.folder}/bin:{os.defpath}", "HOME": str(self.folder), "FAILING": failing, "ADMIN_PASSWORD": f"{PASSWORD}\n",
                     "STROM_BOOTSTRAP_SERVERS": self.node.address, "STROM_COMMAND_CONFIG": str(self.folder / "job.properties")}
        with tempfile.TemporaryDirectory() as scratch:
            script = script.replace("/run/job", scratch).replace("/etc/strom-passwords", f"{self.folder}/passwords")
            return subprocess.run(["sh", "-ec", script], env=variables, cwd=scratch, text=True, capture_output=True, timeout=DEADLINE_S)

    def sync(self, *values, **options):
        ran = self.run(*values, **options)
        assert ran.returncode == 0, ran.stdout + ran.stderr
        return self.state()

    def add_by_hand(self, users, acls):
        for user in users:
            self.node.run("user", "add", user)
        for acl in acls:
            self.node.run("acl", "add", *shlex.split(acl))

    def state(self):
        """Returns the users, and the ACLs as `PERMISSION OPERATION HOST`."""
        acls = sorted(f"{acl['permission']} {acl['operation']} {acl['host']}" for acl in self.node.json("acl", "list"))
        return {user["user"] for user in self.node.json("user", "list")}, acls


def client(user, password):
    return f'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={MODULE} username="{user}" password="{password}";\n'


@contextlib.contextmanager
def running(helm):
    binary = pathlib.Path(find_binary(quick=True)).resolve()
    with tempfile.TemporaryDirectory() as folder, Processes(pathlib.Path(folder), os.defpath, binary) as processes:
        yield Release(helm, processes)


def check_removal(helm):
    """The job removes what it has created, also in a rollback. ACLs that others have created stay, even if the values had them."""
    with running(helm) as release:
        first = release.sync(["alice"], [READ])
        assert first == ({"alice"}, ["ALLOW READ *"]), first
        (release.folder / "alice.properties").write_text(client("alice", ESCAPED))
        release.node.run("topic", "list", client=release.folder / "alice.properties")
        both = "--allow-principal alice --operation READ,describe --topic=orders"
        assert release.sync(["alice", "bob"], [both, DENY]) == ({"alice", "bob"}, ["ALLOW DESCRIBE *", "ALLOW READ *", "DENY READ *"])
        assert release.sync(["alice"], [READ]) == first
        release.add_by_hand(["bob", "carol"], [WRITE, f"{READ} --allow-host 10.0.0.1"])
        release.sync(["alice", "bob"], [READ, WRITE])
        assert release.sync(is_authorized=False) == ({"carol"}, ["ALLOW READ *", "ALLOW READ 10.0.0.1", "ALLOW WRITE *"])
        assert release.sync() == ({"carol"}, ["ALLOW READ 10.0.0.1", "ALLOW WRITE *"])


def check_spellings(helm):
    """The record has exactly the ACLs that `strom acl add` creates."""
    with running(helm) as release:
        _, acls = release.sync([], SPELLINGS)
        assert len(acls) == len(release.record.read_text().splitlines()) - 1 > 20, release.record.read_text()
        assert release.sync() == (set(), [])


def check_failures(helm):
    """A job that fails forgets nothing. It removes no ACL before the new ones exist, and no DENY rule before the ALLOW rules."""
    with running(helm) as release:
        assert release.run([], ["--allow-principal User:alice --operation Raed --topic orders"]).returncode != 0
        release.sync()
        assert release.run(["alice"], [DENY, READ], failing="acl add --allow").returncode != 0
        assert release.sync() == (set(), [])
        before = release.sync(["alice"], [DENY, READ])
        for failing in ("fill-secret", "fill-secret --replace", "user remove"):
            assert release.run(failing=failing).returncode != 0 and release.state() == before, failing
        assert release.run(["alice"], failing="acl remove --allow").returncode != 0 and release.state() == before
        assert release.run(["alice"], [WRITE], failing="acl list").returncode != 0 and release.state() == before
        for mistake in (READ.replace("--topic", "--topci"), f"{READ} --resource-pattern-type match"):
            assert release.run(["alice"], [mistake]).returncode != 0 and release.state() == before, mistake
        release.node.run("user", "remove", "alice", "--yes")
        assert release.sync() == (set(), [])


def check_missing_record(helm):
    """Nothing is removed if the record is missing or damaged. A new record begins with the entries of the values."""
    with running(helm) as release:
        before = release.sync(["alice", "bob"], [READ, WRITE])
        header, *_ = release.record.read_text().splitlines()
        for damaged in ("", "user alice\n", f"{header}\nuser alice\n--allow-principal=User:alice\n"):
            release.record.write_text(damaged)
            ran = release.run()
            assert ran.returncode != 0 and "Cannot read the key access" in ran.stdout and release.state() == before, damaged
        release.record.unlink()
        assert release.sync(["alice"], [READ]) == before
        assert release.sync() == ({"bob"}, ["ALLOW WRITE *"])


def secret(name, **data):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": f"test-strom-{name}"}, "data": data}


def check_without_record(helm):
    """A release of 0.4 has no record. The job then removes no ACL, and only the users whose passwords Helm has generated."""
    passwords, old = secret("passwords", admin="YQ==", alice="YQ=="), secret("cluster", **{"cluster-id": "YQ=="})
    with running(helm) as release:
        for objects, options in (([old], {}), ([], {"recordAccess": False})):
            assert release.sync(["alice"], [READ], objects=objects, **options) == ({"alice"}, ["ALLOW READ *"]), options
            assert release.sync(objects=[*objects, passwords], **options) == (set(), ["ALLOW READ *"]), options
        assert not release.record.exists()
        release.add_by_hand(["alice"], [])
        assert release.sync([], [READ], objects=[old, passwords], recordAccess=True) == (set(), ["ALLOW READ *"])
        release.add_by_hand(["alice"], [])
        recorded = secret("cluster", **{"cluster-id": "YQ==", "access": "YQ=="})
        assert release.sync(objects=[recorded, passwords]) == (set(), []), "the record lacks a user that 0.4 has added after a rollback"


def check_rights(helm):
    """The job may change only the Secret with its record. No manifest has that key, which an upgrade would then revert."""
    found = manifests_of(with_values(helm, {"sasl": {"enabled": True}}, objects=[]))
    rule, = found["Role", "test-strom-access"]["rules"]
    assert (rule["resourceNames"], rule["verbs"]) == (["test-strom-cluster"], ["get", "update"]), rule
    assert "access" not in found["Secret", "test-strom-cluster"]["data"]
    installed = found["Secret", "test-strom-cluster"]
    old = installed | {"data": {key: value for key, value in installed["data"].items() if key != "defaults"}}
    for cluster, value, has_role in ((installed, "auto", True), (installed, False, False), (old, "auto", False), (old, True, True)):
        values = {"sasl": {"enabled": True, "recordAccess": value}}
        found = manifests_of(with_values(helm, values, "--skip-schema-validation", objects=[cluster]))
        assert (("Role", "test-strom-access") in found) == has_role and found["Secret", "test-strom-cluster"]["data"] == cluster["data"], value


def check_password_of_gateways(helm):
    """The gateways' script escapes the password of admin, which Kubernetes inserts unchanged."""
    container, = pod_spec(manifests_of(with_values(helm, {"sasl": {"enabled": True}})), "gateway")["containers"]
    jaas, = [variable["value"] for variable in container["env"] if variable["name"] == "STROM_SASL_JAAS_CONFIG"]
    variables = {"ADMIN_PASSWORD": PASSWORD, "STROM_COMMAND_CONFIG": os.devnull, "STROM_SASL_JAAS_CONFIG": jaas.replace("$(ADMIN_PASSWORD)", PASSWORD)}
    script = container["args"][0].replace("exec strom", "exec printenv STROM_SASL_JAAS_CONFIG #")
    printed = subprocess.run(["sh", "-ec", script], env=variables | {"PATH": os.defpath}, check=True, text=True, capture_output=True).stdout
    assert printed == f'{MODULE} user_admin="{ESCAPED}";\n'.replace("\\\\", "\\"), printed


def checks(helm):
    return {
        "access: removed users and ACLs": (check_removal, helm),
        "access: spellings of ACLs": (check_spellings, helm),
        "access: jobs that fail": (check_failures, helm),
        "access: a missing or damaged record": (check_missing_record, helm),
        "access: without a record": (check_without_record, helm),
        "access: rights of the job": (check_rights, helm),
        "access: special characters in the password of admin": (check_password_of_gateways, helm),
    }
