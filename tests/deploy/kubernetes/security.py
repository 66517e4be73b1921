"""Tests a release with TLS, authentication and ACLs. Clients inside and outside of the cluster can connect with the
commands that the installation prints, but not with incomplete credentials."""

import json
import pathlib
import re
import ssl
import subprocess
import tempfile
import time

from harness import tools
from harness.results import Missing
from harness.waiting import Wait

NAMESPACE, RELEASE, TOPIC, PORT = "strom-test", "strom", "release", 30092
USER, OTHER = "app", "other"
ACLS = [f"--allow-principal User:{USER} --topic {TOPIC} --group {TOPIC} --resource-pattern-type prefixed",
         f"--allow-principal User:{OTHER} --topic orders"]
# The kubelet updates mounted Secrets within about 90 seconds.
RENEWED_MAX = 180
# The commands of a client inside the cluster. They run in the directory with the printed files.
ROUND_TRIP = f"""
export STROM_COMMAND_CONFIG=client.properties
strom topic create {TOPIC}-inside --partitions 3
echo hello | strom produce {TOPIC}-inside
test "$(strom consume {TOPIC}-inside -e -n 1)" = hello
"""


def output(*command, **more):
    ran = subprocess.run(command, text=True, capture_output=True, timeout=600, **more)
    assert ran.returncode == 0, f"{command}: {ran.stdout}{ran.stderr}"
    return ran.stdout


def kubectl(*words):
    return output("kubectl", "-n", NAMESPACE, *words)


def staying_pods(*selectors: str) -> list[dict]:
    """The metadata of the selected pods, without those that are stopping."""
    pods = (pod["metadata"] for pod in json.loads(kubectl("get", "pods", *selectors, "-o", "json"))["items"])
    return [pod for pod in pods if "deletionTimestamp" not in pod]


def strom(*arguments):
    return kubectl("exec", f"deploy/{RELEASE}-gateway", "--", "strom", *arguments)


def librdkafka(folder):
    """Converts client.properties to settings of librdkafka, which cannot read Java's."""
    lines = (folder / "client.properties").read_text().splitlines()
    properties = dict(line.split("=", 1) for line in lines)
    user, password = re.search('username="(.*)" password="(.*)";', properties["sasl.jaas.config"]).groups()
    return {"security.protocol": properties["security.protocol"], "sasl.mechanism": properties["sasl.mechanism"], "sasl.username": user,
            "sasl.password": password, "ssl.ca.location": str(folder / properties["ssl.truststore.location"])}


class Security:
    """The additional steps, as a mixin for ReleaseTest."""

    def __init__(self, options, helm, addresses):
        super().__init__(options, helm, addresses)
        self.image = options.image
        self.scratch = tempfile.TemporaryDirectory()
        self.folder = pathlib.Path(self.scratch.name)
        self.host = next(iter(addresses.values()))
        self.files = ["values-secure.yaml"]
        self.values |= {"tls.extraNames": f"{{{','.join(addresses.values())}}}", "sasl.users": f"{{{USER},{OTHER}}}",
                        "authorization.acls": f"{{{','.join(ACLS)}}}"}

    def release_notes(self):
        return output(self.helm, "get", "notes", RELEASE, "-n", NAMESPACE)

    def create_client_files(self, user):
        """Runs the printed commands for a user. Returns the resulting client settings."""
        commands = re.search(r"^user=admin.*?^END$", self.release_notes(), re.DOTALL | re.MULTILINE).group()
        output("bash", "-ec", commands.replace("user=admin", f"user={user}", 1), cwd=self.folder)
        return librdkafka(self.folder)

    def log_in(self):
        self.cluster.login = self.create_client_files(USER)
        self.cluster._admin, self.cluster._readers = None, {}

    def topics(self, login):
        """Returns the names of the topics that a client with these settings sees. None if it cannot connect."""
        from chaos.cluster import client_logger
        from confluent_kafka import KafkaException
        from confluent_kafka.admin import AdminClient

        try:
            settings = {**login, "bootstrap.servers": self.cluster.bootstrap, "logger": client_logger()}
            return set(AdminClient(settings).list_topics(timeout=10).topics)
        except KafkaException:
            return None

    def inside(self):
        """Runs a client in a pod with the files that the printed commands create."""
        self.create_client_files(USER)
        address = re.search(r"^bootstrap.servers=(.*)$", self.release_notes(), re.MULTILINE).group(1)
        kubectl("create", "secret", "generic", "client", *(f"--from-file={self.folder / name}" for name in ("client.properties", "ca.crt")))
        container = {"name": "inside", "image": self.image, "imagePullPolicy": "IfNotPresent", "workingDir": "/client",
                     "command": ["sh", "-ec", ROUND_TRIP], "env": [{"name": "STROM_BOOTSTRAP_SERVERS", "value": address}],
                     "volumeMounts": [{"name": "client", "mountPath": "/client"}]}
        pod = {"spec": {"containers": [container], "volumes": [{"name": "client", "secret": {"secretName": "client"}}]}}
        kubectl("run", "inside", f"--image={self.image}", "--restart=Never", f"--overrides={json.dumps(pod)}")
        deadline = time.monotonic() + 120
        while (phase := kubectl("get", "pod", "inside", "-o", "jsonpath={.status.phase}")) not in ("Succeeded", "Failed"):
            assert time.monotonic() < deadline, f"the pod is {phase}"
            time.sleep(1)
        assert phase == "Succeeded", kubectl("logs", "inside")

    def java_tools(self):
        """Runs Kafka's kafka-topics with the same client.properties."""
        import java

        self.create_client_files(USER)
        arguments = ["--bootstrap-server", self.cluster.bootstrap, "--command-config", "client.properties", "--list"]
        try:
            tools.build_java()
            command = java.command("org.apache.kafka.tools.TopicCommand", *arguments)
        except Missing as reason:
            if reason.is_failure:
                raise
            print(f"kubernetes: SKIPPED: Kafka's tools: {reason}", flush=True)
            return
        assert TOPIC in output(*command, cwd=self.folder).split()

    def without_login(self):
        """Clients with incomplete credentials cannot connect, and a user sees only what the ACLs allow."""
        login = self.create_client_files(USER)
        assert TOPIC in self.topics(login)
        encrypted = {"security.protocol": "SSL", "ssl.ca.location": login["ssl.ca.location"]}
        for what, less in (("no credentials", {}), ("TLS but no password", encrypted), ("a wrong password", login | {"sasl.password": "wrong"})):
            assert self.topics(less) is None, f"a client with {what} could connect"
        assert TOPIC not in self.topics(self.create_client_files(OTHER)), "a user without an ACL can see the topic"

    def console(self):
        """Each user of the console sees only what the ACLs allow."""
        from console import forwarded

        for user, sees in ((USER, True), (OTHER, False)):
            login = self.create_client_files(user)
            with forwarded(NAMESPACE, f"{RELEASE}-console") as console:
                console.request("login", {"user": user, "password": login["sasl.password"]})
                assert (TOPIC in console.topics()) == sees, user

    def certificate(self):
        return ssl.get_server_certificate((self.host, PORT))

    def renewed_certificate(self):
        """Each upgrade creates a new certificate, which running gateways reload."""
        def pod_ids() -> set[str]:
            return {pod["uid"] for pod in staying_pods("-l", "app.kubernetes.io/component in (controller, broker, gateway)")}

        before, pods = self.certificate(), pod_ids()
        self.upgrade()
        Wait(RENEWED_MAX, every=2)("a new certificate of the gateway", lambda: self.certificate() != before)
        assert TOPIC in self.topics(self.cluster.login)
        assert pod_ids() == pods, "pods were replaced to renew the certificate"

    def changed_password(self):
        """After a password change, open connections continue and new ones need the new password."""
        old = self.cluster.login
        kubectl("patch", "secret", f"{RELEASE}-passwords", "-p", json.dumps({"stringData": {USER: "another-one"}}))
        self.upgrade()
        assert self.topics(old) is None, "the old password is still accepted"
        self.log_in()
        assert self.cluster.login["sasl.password"] == "another-one" and TOPIC in self.topics(self.cluster.login)

    def access(self) -> tuple[set[str], set[str]]:
        """The users, and the names of the resources that have ACLs."""
        users, acls = (json.loads(strom(kind, "list", "-o", "json")) for kind in ("user", "acl"))
        return {user["user"] for user in users}, {acl["resource_name"] for acl in acls}

    def add_access(self) -> None:
        """Adds a user and an ACL to the values, and an ACL that was created by hand."""
        by_hand = "--allow-principal User:manual --topic manual"
        strom("user", "add", "manual")
        strom("acl", "add", *by_hand.split())
        acls = [*ACLS, by_hand, "--allow-principal User:added --producer --topic added"]
        self.upgrade(sasl__users=f"{{{USER},{OTHER},added}}", authorization__acls=f"{{{','.join(acls)}}}")
        assert self.access() == ({USER, OTHER, "manual", "added"}, {TOPIC, "orders", "manual", "added"}), self.access()

    def removed_access(self) -> None:
        """The job removes a user and an ACL that it has created, and keeps those that were created by hand."""
        self.add_access()
        login = self.create_client_files("added")
        self.upgrade(sasl__users=f"{{{USER},{OTHER}}}", authorization__acls=f"{{{','.join(ACLS)}}}")
        assert self.access() == ({USER, OTHER, "manual"}, {TOPIC, "orders", "manual"}), self.access()
        assert self.topics(login) is None, "a removed user can log in"

    def rolled_back_access(self) -> None:
        """Rolls back to the revision with the added user, and then to the one without."""
        for has_added in (True, False):
            output(self.helm, "rollback", RELEASE, "-n", NAMESPACE)
            self.wait_updated()
            assert all(("added" in names) == has_added and "manual" in names for names in self.access()), self.access()

    def changed_admin_password(self) -> None:
        """Gateways and jobs work with quotes and backslashes in the password."""
        login = self.create_client_files(USER) | {"sasl.username": "admin", "sasl.password": "a\"b\\n'c $(HOME)"}
        kubectl("patch", "secret", f"{RELEASE}-passwords", "-p", json.dumps({"stringData": {"admin": login["sasl.password"]}}))
        kubectl("rollout", "restart", "deploy", "-l", f"app.kubernetes.io/instance={RELEASE}")
        self.wait_updated()
        self.upgrade()
        assert TOPIC in self.topics(login)
