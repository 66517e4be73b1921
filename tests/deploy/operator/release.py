"""The chart, installed in Kubernetes. A Strom node with its certificate, passwords and settings replaces its pods."""


from servers import Kubernetes, start_operator

from harness import ROOT
from harness.sandbox import Node, wait_for

CHART = ROOT / "helm/strom"
# The namespaces of the release and of the resources.
HOME, NAMESPACE = "log", "kafka"
CLUSTER = "my-cluster"
TOPIC, USER = "KafkaTopic", "KafkaUser"
RESTORE_TIME = "2026-12-22T14:03:00Z"
VALUES = ["-f", CHART / "ci/migration-values.yaml", "--set", "tls.extraNames={127.0.0.1}",
          "--set", "objectStore.url=s3://bucket/new,objectStore.existingSecret=keys,backup.enabled=true",
          "--set", f"restore.from=s3://bucket/lost,restore.time={RESTORE_TIME}"]


def path(kind, name="", version="v1"):
    return f"/apis/kafka.strimzi.io/{version}/namespaces/{NAMESPACE}/{kind.lower()}s/{name}".removesuffix("/")


class Release:
    def __init__(self, processes):
        self.processes = processes
        self.kubernetes = Kubernetes(processes)
        self.create_namespace()
        # Without nodes, the jobs would never end.
        self.helm("install", "strom", CHART, "--create-namespace", "--no-hooks", *VALUES)
        self.wait_for_definitions()
        self.kubernetes.start_garbage_collector()
        tls = self.kubernetes.secret(HOME, "strom-tls")
        (processes.folder / "ca.crt").write_text(tls["ca.crt"])
        (processes.folder / "keystore.pem").write_text(tls["tls.key"] + tls["tls.crt"])
        module = "org.apache.kafka.common.security.scram.ScramLoginModule required"
        password = self.kubernetes.secret(HOME, "strom-passwords")["admin"]
        lines = [line for line in self.settings("gateway") if "replica" not in line]
        lines += [f'sasl.jaas.config={module} user_admin="{password}";', f"strom.mirror.config.dir={processes.folder}"]
        properties = "\n".join(lines).replace("/run/strom", str(processes.folder))
        self.node = Node(processes, "node", "SASL_SSL", properties, self.client(f'{module} username="admin" password="{password}";'))
        self.arguments = None
        self.operate()

    def helm(self, *words):
        return self.processes.run("helm", *words, "--namespace", HOME).stdout

    def create_namespace(self):
        self.kubernetes.call("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})

    def wait_for_definitions(self):
        wait_for("the definitions", lambda: all(self.kubernetes.call("GET", path(kind)) for kind in (TOPIC, USER)))

    def settings(self, tier):
        return self.kubernetes.call("GET", f"/api/v1/namespaces/{HOME}/configmaps/strom")["data"][f"{tier}.properties"].splitlines()

    def operate(self, *arguments):
        """Restarts the operator if its arguments differ. By default there is no resync, so only the watch can notice changes."""
        arguments = arguments or ("--resync-interval=1h",)
        if arguments != self.arguments:
            self.stop_operator()
            self.token = start_operator(self.kubernetes, self.node, HOME, "strom-operator", *arguments)
            self.arguments = arguments

    def stop_operator(self):
        if self.arguments:
            self.arguments = None
            assert self.processes.stop("operator") == 0

    def create(self, kind, name, spec, version="v1", cluster=CLUSTER, **metadata):
        metadata |= {"name": name, "labels": {"strimzi.io/cluster": cluster}}
        body = {"apiVersion": f"kafka.strimzi.io/{version}", "kind": kind, "metadata": metadata, "spec": spec}
        self.kubernetes.call("POST", path(kind, version=version), body)

    def get(self, kind, name):
        return self.kubernetes.call("GET", path(kind, name))

    def change(self, kind, name, spec=None, **metadata):
        self.kubernetes.call("PATCH", path(kind, name), {"spec": spec or {}, "metadata": metadata})

    def delete(self, kind, *names):
        for name in names:
            self.kubernetes.call("DELETE", path(kind, name))
        for name in names:
            wait_for(f"the deletion of {name}", lambda: self.get(kind, name) is None)

    def status(self, kind, name, condition="Ready", reason=None):
        """Waits until the current generation has this condition. With a reason, it must be false. Returns the status."""
        def reported():
            resource = self.get(kind, name)
            status = resource.get("status", {})
            conditions = [(has["type"], has["status"], has.get("reason")) for has in status.get("conditions", [])]
            is_current = status.get("observedGeneration") == resource["metadata"]["generation"]
            return is_current and (condition, "False" if reason else "True", reason) in conditions and status

        return wait_for(f"{kind} {name} with {reason or condition}", reported)

    def failure(self, kind, name, reason):
        """Waits until the resource is not ready for this reason. Returns the message."""
        return self.status(kind, name, reason=reason)["conditions"][0]["message"]

    def create_secret(self, name, data, **metadata):
        self.kubernetes.call("POST", f"/api/v1/namespaces/{NAMESPACE}/secrets", {"metadata": {"name": name} | metadata, "stringData": data})

    def secret(self, name):
        return self.kubernetes.secret(NAMESPACE, name)

    def labels(self, namespace, secret):
        return self.kubernetes.call("GET", f"/api/v1/namespaces/{namespace}/secrets/{secret}")["metadata"]["labels"]

    def topics(self):
        return {topic["name"]: topic for topic in self.node.json("topic", "list")}

    def configs(self, topic):
        """Returns the topic's own configs."""
        exported = self.node.json("apply", "--export", "--only=topics")
        return next(has["spec"].get("config", {}) for has in exported if has["metadata"]["name"] == topic)

    def users(self):
        return {user["user"] for user in self.node.json("user", "list")}

    def acls(self, user):
        return {(acl["operation"], acl["resource_name"]) for acl in self.node.json("acl", "list") if acl["principal"] == f"User:{user}"}

    def client(self, jaas):
        jaas = jaas.replace("\\", "\\\\")
        return (f"security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={jaas}\n"
                f"ssl.truststore.location={self.processes.folder}/ca.crt\n")

    def run_as(self, secret, *words, **options):
        """Runs a command with the login in the data of a Secret. Returns whether it has succeeded."""
        file = self.processes.folder / "user.properties"
        file.write_text(self.client(secret["sasl.jaas.config"]))
        return self.node.run(*(words or ("topic", "list")), client=file, check=False, **options).returncode == 0
