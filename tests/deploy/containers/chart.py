"""Runs the pods of the Helm chart as plain containers, with their command, environment, user and mounts.

Network aliases replace Kubernetes' DNS names, Docker's volumes replace persistent volumes, and this program checks the
probes.
"""

import base64
import os
import pathlib
import subprocess
import tempfile
import urllib.request

from harness import ROOT
from harness.helm import fetch_helm
from harness.waiting import Wait

NAMESPACE, RELEASE = "log", "chart"
SUBNET = "172.30.92"
wait_for = Wait(60, every=0.3, tolerated=(AssertionError,))


def docker(*words):
    ran = subprocess.run(["docker", *words], text=True, capture_output=True)
    if ran.returncode != 0:
        raise AssertionError(f"docker {' '.join(words)}: {ran.stderr}")
    return ran.stdout.strip()


class Pods:
    """The release's pods as containers in one network. As a context manager it removes them at the end."""

    def __init__(self, manifests, image):
        self.manifests, self.image = {(m["kind"], m["metadata"]["name"]): m for m in manifests}, image
        self.network = f"chart-{os.getpid()}"
        self.names = []
        self.containers = {}
        self.scratch = tempfile.TemporaryDirectory()

    def __enter__(self):
        docker("network", "create", "--subnet", f"{SUBNET}.0/24", self.network)
        for (kind, name), manifest in self.manifests.items():
            if kind == "ConfigMap":
                # The pods' user must be able to read the files, as in Kubernetes.
                directory = pathlib.Path(self.scratch.name, name)
                directory.mkdir()
                for file, text in manifest["data"].items():
                    (directory / file).write_text(text)
                for path in (pathlib.Path(self.scratch.name), directory):
                    path.chmod(0o755)
        return self

    def __exit__(self, kind, error, trace):
        for name in self.names:
            if error is not None:
                print(f"---- {name}")
                subprocess.run(["docker", "logs", "--tail", "8", name])
            docker("rm", "-f", "-v", name)
        docker("network", "rm", self.network)
        self.scratch.cleanup()

    def start_all(self):
        for (kind, name), manifest in self.manifests.items():
            for number in range(manifest["spec"]["replicas"] if kind in ("StatefulSet", "Deployment") else 0):
                pod = f"{name}-{number}"
                domain = f"{NAMESPACE}.svc.cluster.local"
                aliases = [f"{pod}.{manifest['spec']['serviceName']}.{domain}"] if kind == "StatefulSet" else []
                pod_labels = (manifest["spec"]["template"]["metadata"]["labels"] | {"statefulset.kubernetes.io/pod-name": pod}).items()
                aliases += [f"{service}.{domain}" for (other, service), found in self.manifests.items()
                            if other == "Service" and found["spec"]["selector"].items() <= pod_labels]
                self.run(pod, manifest["spec"]["template"]["spec"], aliases, detached=True)

    def run(self, pod, spec, aliases=(), detached=False):
        container = spec["containers"][0]
        address = f"{SUBNET}.{10 + len(self.names)}"
        words = ["--name", pod, "--network", self.network, "--ip", address, "--user", str(spec["securityContext"]["runAsUser"]),
                 "--read-only", "--cap-drop", "ALL", "--security-opt", "no-new-privileges"]
        for alias in aliases:
            words += ["--network-alias", alias]
        volumes = {volume["name"]: volume for volume in spec.get("volumes", [])}
        for mount in container.get("volumeMounts", []):
            source = volumes.get(mount["name"], {})
            if "configMap" in source:
                words += ["-v", f"{self.scratch.name}/{source['configMap']['name']}:{mount['mountPath']}:ro"]
            elif "emptyDir" in source:
                words += ["--tmpfs", mount["mountPath"]]
            # Persistent volume claims are replaced by the image's own volume.
        environment = self.environment({"metadata.name": pod, "status.podIP": address}, container)
        for key, value in environment.items():
            words += ["-e", f"{key}={value}"]
        command = container["command"] + container.get("args", [])
        words += ["--entrypoint", command[0], self.image, *command[1:]]
        self.names.append(pod)
        self.containers[pod] = container
        return docker("run", *(["-d"] if detached else []), *words)

    def environment(self, fields, container):
        environment = {}
        for entry in container.get("env", []):
            source = entry.get("valueFrom", {})
            if "fieldRef" in source:
                value = fields[source["fieldRef"]["fieldPath"]]
            elif "secretKeyRef" in source:
                secret = self.manifests["Secret", source["secretKeyRef"]["name"]]
                value = base64.b64decode(secret["data"][source["secretKeyRef"]["key"]]).decode()
            else:
                value = entry["value"]
                for key, known in environment.items():
                    value = value.replace(f"$({key})", known)
            environment[entry["name"]] = value
        return environment

    def probe(self, kind):
        """Calls this probe of every pod that has it, as the kubelet does."""
        for name, container in self.containers.items():
            if kind not in container:
                continue
            request = container[kind]["httpGet"]
            port = next(port["containerPort"] for port in container["ports"] if port["name"] == request["port"])
            address = docker("inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", name)
            assert address, f"{name} has ended"
            try:
                urllib.request.urlopen(f"http://{address}:{port}{request['path']}", timeout=2).read()
            except OSError as error:
                raise AssertionError(f"{name}, {kind}: {error}") from error
        return True


def run(image, note):
    """With default values, and with gateways in the brokers, every probe succeeds and the chart's own test passes."""
    for setting in ("broker.gateway.enabled=false", "broker.gateway.enabled=true"):
        run_release(image, lambda text: note(f"{setting}: {text}"), setting)


def run_release(image, note, setting):
    import yaml

    helm = fetch_helm()
    text = subprocess.run([helm, "template", RELEASE, str(ROOT / "helm/strom"), "--namespace", NAMESPACE, "--set", setting,
                           "--set", "clusterId=c3Ryb20taGVsbS10ZXN0MA"],
                          check=True, text=True, capture_output=True).stdout
    with Pods([m for m in yaml.safe_load_all(text) if m], image) as pods:
        pods.start_all()
        for kind in ("startupProbe", "livenessProbe", "readinessProbe"):
            wait_for(kind, lambda: pods.probe(kind))
        note(f"the chart's {len(pods.names)} pods run as containers, and their probes succeed")
        (name, test), = [(name, m) for (kind, name), m in pods.manifests.items() if kind == "Pod"]
        pods.run(name, test["spec"])
        note("the chart's own test passes (it produces and consumes a record)")
        specs = {name: m["spec"]["template"]["spec"] for (kind, name), m in pods.manifests.items() if kind == "Job"}
        # A job with a service account needs Kubernetes' API. The tests on Kubernetes run it.
        jobs = {name: spec for name, spec in specs.items() if "serviceAccountName" not in spec}
        assert jobs, f"all jobs have a service account: {list(specs)}"
        for name, spec in jobs.items():
            pods.run(name, spec)
        note(f"{' and '.join(jobs)} succeed without changes")
