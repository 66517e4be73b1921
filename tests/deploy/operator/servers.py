"""A Kubernetes control plane without nodes, and the operator, as processes on 127.0.0.1."""

import base64
import contextlib
import json
import secrets
import ssl
import urllib.error
import urllib.request

from harness.ports import free_ports
from harness.sandbox import DEADLINE_S, wait_for


class Kubernetes:
    """etcd, the API server with RBAC, and the garbage collector, which deletes dependent objects."""

    def __init__(self, processes):
        self.processes = processes
        self.token = secrets.token_hex()
        etcd, peers, self.port = free_ports(3)
        self.server = f"https://127.0.0.1:{self.port}"
        self.certificate = processes.folder / "kubernetes.crt"
        processes.run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=kubernetes", "-keyout", "kubernetes.key",
                      "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE", "-out", self.certificate)
        (processes.folder / "tokens.csv").write_text(f"{self.token},test,test,system:masters\n")
        (processes.folder / "kubeconfig").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": self.server, "certificate-authority": str(self.certificate)}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "users": [{"name": "test", "user": {"token": self.token}}]}))
        context = ssl.create_default_context(cafile=self.certificate)
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        etcd, peers = f"http://127.0.0.1:{etcd}", f"http://127.0.0.1:{peers}"
        processes.start("etcd", ["etcd", f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}", f"--listen-peer-urls={peers}",
                                 f"--initial-advertise-peer-urls={peers}", f"--initial-cluster=default={peers}"])
        self.api_server = [
            "kube-apiserver", f"--etcd-servers={etcd}", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
            f"--secure-port={self.port}", "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24",
            f"--tls-cert-file={self.certificate}", "--tls-private-key-file=kubernetes.key", "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC", "--enable-admission-plugins=OwnerReferencesPermissionEnforcement",
            f"--service-account-issuer={self.server}", "--service-account-key-file=kubernetes.key",
            "--service-account-signing-key-file=kubernetes.key"]
        self.start_api_server()

    def start_api_server(self):
        def is_ready():
            with contextlib.suppress(OSError):
                return self.send("GET", "/readyz")[0] == 200

        self.processes.start("kube-apiserver", self.api_server)
        self.processes.wait_until_ready("kube-apiserver", is_ready)

    def start_garbage_collector(self):
        """Start it after the definitions exist, because it looks for new kinds only twice a minute."""
        self.processes.start("kube-controller-manager", ["kube-controller-manager", "--kubeconfig=kubeconfig", "--secure-port=0",
                                                         "--leader-elect=false", "--controllers=garbagecollector"])

    def send(self, method, path, body=None, token=None):
        """Returns the status code and the body."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        request = urllib.request.Request(self.server + path, body and json.dumps(body).encode(), method=method,
                                         headers={"Authorization": f"Bearer {token or self.token}", "Content-Type": kind})
        try:
            with self.opener.open(request, timeout=DEADLINE_S) as response:
                return response.status, response.read()
        except urllib.error.HTTPError as error:
            return error.code, error.read()

    def call(self, method, path, body=None):
        """Returns the object, or None if a GET request does not find it."""
        code, answer = self.send(method, path, body)
        if (method, code) == ("GET", 404):
            return None
        assert code < 300, f"{method} {path}: {answer}"
        return json.loads(answer)

    def secret(self, namespace, name):
        """Returns the decoded data, or None."""
        found = self.call("GET", f"/api/v1/namespaces/{namespace}/secrets/{name}")
        return found and {key: base64.b64decode(value).decode() for key, value in found["data"].items()}


def service_account(kubernetes, namespace, pod):
    """Writes the files that Kubernetes would mount into the pod. Returns their folder, and the variables of the API server."""
    request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}
    token = kubernetes.call("POST", f"/api/v1/namespaces/{namespace}/serviceaccounts/{pod['serviceAccountName']}/token", request)
    account = kubernetes.processes.folder / pod["serviceAccountName"]
    account.mkdir(exist_ok=True)
    (account / "token").write_text(token["status"]["token"])
    (account / "ca.crt").write_text(kubernetes.certificate.read_text())
    return account, {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(kubernetes.port)}


def run_job(kubernetes, namespace, name):
    """Waits for a Job, runs its script with the token of its service account, and reports it as complete."""
    job = f"/apis/batch/v1/namespaces/{namespace}/jobs/{name}"
    pod = wait_for(f"the job {name}", lambda: kubernetes.call("GET", job))["spec"]["template"]["spec"]
    account, variables = service_account(kubernetes, namespace, pod)
    container = pod["containers"][0]
    script = f"{container['args'][0].rstrip()} --service-account={account}"
    command = ["env", *(f"{key}={value}" for key, value in variables.items()), *container["command"], script]
    wait_for(f"the success of {name}", lambda: kubernetes.processes.run(*command, check=False).returncode == 0)
    time = "2020-01-01T00:00:00Z"
    conditions = [{"type": kind, "status": "True"} for kind in ("SuccessCriteriaMet", "Complete")]
    kubernetes.call("PATCH", f"{job}/status", {"status": {"startTime": time, "completionTime": time, "succeeded": 1, "conditions": conditions}})


def start_operator(kubernetes, node, namespace, deployment, *more):
    """Runs the container of the Deployment with the token of its service account. Only paths and addresses differ."""
    processes, folder = kubernetes.processes, kubernetes.processes.folder
    pod = kubernetes.call("GET", f"/apis/apps/v1/namespaces/{namespace}/deployments/{deployment}")["spec"]["template"]["spec"]
    account, api_server = service_account(kubernetes, namespace, pod)

    def local(text):
        return text.replace("/etc/strom-clients", str(folder)).replace("/run/strom", str(folder))

    def value(variable):
        source = variable.get("valueFrom", {}).get("secretKeyRef")
        return kubernetes.secret(namespace, source["name"])[source["key"]] if source else local(variable["value"])

    container = pod["containers"][0]
    variables = {variable["name"]: value(variable) for variable in container["env"]} | api_server | {"STROM_BOOTSTRAP_SERVERS": node.address}
    replaced = {word.partition("=")[0] for word in more}
    given = [word for word in container["args"] if word.partition("=")[0] not in replaced]
    processes.start("operator", [*map(local, container["command"]), *given, *more, f"--service-account={account}"], variables)
    return (account / "token").read_text()
