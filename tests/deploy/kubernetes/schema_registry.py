"""Registers and reads schemas with TLS and a password, before and after the gateways and the topic's leader are deleted.

The client is a pod that does not belong to the release, so the Services, the network policies and the names in the
certificate all apply. It sends its requests with openssl, because the image has no HTTP client.
"""

import base64
import json
import re
import subprocess
import time

from security import NAMESPACE, OTHER, RELEASE, TOPIC, USER, Security, kubectl, strom

CLIENT = "schema-client"
SUBJECT = f"{TOPIC}-value"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"
SERVICE = f"{RELEASE}.{DOMAIN}"
# The Services that lead to the gateways in the brokers' pods, and one of those for tools.
OTHER_SERVICES = [*(f"{RELEASE}-broker-direct-{n}.{DOMAIN}" for n in range(3)), f"{RELEASE}-broker-id-0.{DOMAIN}"]
WAIT_MAX = 180


def schema(version: int) -> dict:
    """Each version adds an optional field."""
    fields = [{"name": f"field{n}", "type": "int", "default": 0} for n in range(version)]
    return {"type": "record", "name": "Order", "fields": fields}


def send(host: str, request: str) -> tuple[int, dict]:
    """Returns the status and the body. Tries again while the registry is unreachable or unavailable."""
    command = ["kubectl", "-n", NAMESPACE, "exec", "-i", CLIENT, "--", "timeout", "30", "openssl", "s_client", "-quiet",
               "-connect", f"{host}:8081", "-CAfile", "ca.crt", "-verify_hostname", host, "-verify_return_error"]
    deadline = time.monotonic() + WAIT_MAX
    while True:
        # The exit code does not matter: openssl also fails if the server closes the connection without a TLS alert.
        ran = subprocess.run(command, input=request.encode(), capture_output=True, timeout=60)
        head, _, body = ran.stdout.decode().partition("\r\n\r\n")
        status = re.match(r"HTTP/1\.1 (\d+)", head)
        if status and status[1] != "503":
            return int(status[1]), json.loads(body)
        assert time.monotonic() < deadline, f"{host}: {ran.stdout.decode()} {ran.stderr.decode()}"
        time.sleep(1)


def call(login: str | None, path: str, body: dict | None = None, host: str = SERVICE) -> tuple[int, dict]:
    """Sends a GET request, or a POST request if there is a body. `login` is USER:PASSWORD."""
    text = "" if body is None else json.dumps(body)
    lines = [f"{'POST' if text else 'GET'} {path} HTTP/1.1", f"Host: {host}:8081", "Connection: close",
             "Content-Type: application/vnd.schemaregistry.v1+json", f"Content-Length: {len(text)}"]
    if login:
        lines.append(f"Authorization: Basic {base64.b64encode(login.encode()).decode()}")
    return send(host, "\r\n".join([*lines, "", text]))


class SchemaRegistry(Security):
    """Steps for ReleaseTest."""

    def __init__(self, options, helm, addresses):
        super().__init__(options, helm, addresses)
        self.values |= {"schemaRegistry.enabled": "true", "broker.gateway.enabled": "true"}
        # Writes wait while there is no gateway.
        self.ack_max = WAIT_MAX
        # The id of each version.
        self.ids: dict[int, int] = {}
        self.steps = [self.install, self.register_and_read, self.without_password, self.deleted_pods, self.discovery,
                      self.load_balancer]

    def basic_login(self, user: str) -> str:
        return f"{user}:{self.create_client_files(user)['sasl.password']}"

    def register(self, version: int) -> int:
        status, body = call(self.basic_login(USER), f"/subjects/{SUBJECT}/versions", {"schema": json.dumps(schema(version))})
        assert status == 200, (status, body)
        return body["id"]

    def check_schemas(self) -> None:
        """Every Service returns all versions, by number and by id."""
        login = self.basic_login(USER)
        for host in (SERVICE, *OTHER_SERVICES):
            for version, schema_id in self.ids.items():
                status, body = call(login, f"/subjects/{SUBJECT}/versions/{version}", host=host)
                assert status == 200 and body["id"] == schema_id, (host, status, body)
                status, body = call(login, f"/schemas/ids/{schema_id}", host=host)
                assert status == 200 and json.loads(body["schema"]) == schema(version), (host, status, body)

    def start_client(self) -> None:
        self.create_client_files(USER)
        kubectl("create", "secret", "generic", CLIENT, *(f"--from-file={self.folder / name}" for name in ("client.properties", "ca.crt")))
        container = {"name": CLIENT, "image": self.image, "imagePullPolicy": "IfNotPresent", "workingDir": "/client",
                     "command": ["sleep", "infinity"], "volumeMounts": [{"name": "client", "mountPath": "/client"}]}
        spec = {"containers": [container], "volumes": [{"name": "client", "secret": {"secretName": CLIENT}}],
                "enableServiceLinks": False, "terminationGracePeriodSeconds": 0}
        kubectl("run", CLIENT, f"--image={self.image}", "--restart=Never", f"--overrides={json.dumps({'spec': spec})}")
        kubectl("wait", "--for=condition=Ready", f"pod/{CLIENT}", f"--timeout={WAIT_MAX}s")

    def register_and_read(self) -> None:
        self.start_client()
        assert f"schema.registry.url=https://{SERVICE}:8081" in self.release_notes()
        self.ids[1] = self.register(1)
        self.check_schemas()

    def without_password(self) -> None:
        """All Services need a password, and the topic's ACLs apply to its subject."""
        path = f"/subjects/{SUBJECT}/versions/1"
        for host in (SERVICE, *OTHER_SERVICES):
            for login in (None, f"{USER}:wrong"):
                status, body = call(login, path, host=host)
                assert status == 401, (host, login, status, body)
        status, body = call(self.basic_login(OTHER), path)
        assert status == 403, (status, body)

    def deleted_pods(self) -> None:
        """New gateways read the topic from its new leader. The ids stay the same, and a new schema gets a higher one."""
        leader = json.loads(strom("topic", "describe", "_schemas", "-o", "json"))[0]["partitions"][0]["leader"]
        gateways = kubectl("get", "pods", "-o", "name", "-l", "app.kubernetes.io/component=gateway").split()
        kubectl("delete", f"pod/{RELEASE}-broker-{leader}", *gateways)
        assert self.register(1) == self.ids[1]
        self.ids[2] = self.register(2)
        assert self.ids[2] > self.ids[1], self.ids
        self.wait_updated()
        self.check_schemas()

    def discovery(self) -> None:
        """The command line finds the registry with only the settings for Kafka."""
        printed = kubectl("exec", CLIENT, "--", "env", f"STROM_BOOTSTRAP_SERVERS={SERVICE}:9092",
                          "STROM_COMMAND_CONFIG=client.properties", "strom", "schema", "list")
        assert SUBJECT in printed, printed

    def load_balancer(self) -> None:
        """With a load balancer, the registry moves to its own Service, but only if the values decide so."""
        changes = {"gateway.service.type": "LoadBalancer", "gateway.advertisedHost": SERVICE, "broker.gateway.enabled": "false"}
        assert "would expose the schema registry" in self.run_upgrade(**changes).stderr
        self.upgrade(**changes, schemaRegistry__onLoadBalancer="false")
        self.upgrade(schemaRegistry__onLoadBalancer="auto")
        assert "8081" not in kubectl("get", "service", RELEASE, "-o", "jsonpath={.spec.ports[*].port}").split()
        status, body = call(self.basic_login(USER), "/subjects", host=f"{RELEASE}-schema-registry.{DOMAIN}")
        assert status == 200 and SUBJECT in body, (status, body)
