"""Syncs a secured release as Argo CD does: renders the chart without access to the cluster, and applies the result with kubectl.

The pods run in a namespace with the restricted pod security standard, and with ids like those that OpenShift assigns.
"""

import base64
import json
import re
import subprocess

from security import NAMESPACE, OTHER, RELEASE, TOPIC, USER, kubectl, output
from volumes import wait_for

USER_ID = 1000680000


def secrets() -> dict[str, dict[str, bytes]]:
    items = json.loads(kubectl("get", "secrets", "-o", "json"))["items"]
    return {item["metadata"]["name"]: {key: base64.b64decode(value) for key, value in item["data"].items()} for item in items}


class Applied:
    """Steps for a secured ReleaseTest."""

    def __init__(self, options, helm, addresses):
        super().__init__(options, helm, addresses)
        self.values |= {"openShift": "true", "podSecurityContext.runAsUser": USER_ID, "podSecurityContext.runAsGroup": 0,
                        "podSecurityContext.fsGroup": USER_ID, "broker.replicaCount": 4}
        self.steps = [self.first_sync, self.no_difference, self.new_user, self.removed_access, self.refused_changes,
                      self.replaced_authority, self.changed_admin_password, self.drained_broker]

    def manifests(self, phase: str | None, **changes) -> list[str]:
        """The hooks of a phase in the order of their weights, or all other objects."""
        text = output(self.helm, "template", RELEASE, str(self.chart), "-n", NAMESPACE, *self.value_arguments(**changes))
        documents = [document for document in text.split("\n---\n") if "\nkind:" in document]
        marker = re.compile(f"helm.sh/hook: .*{phase or ''}")
        return sorted((one for one in documents if bool(marker.search(one)) == bool(phase)), key=lambda one: 'hook-weight: "-' not in one)

    def run_hooks(self, phase: str, **changes) -> str | None:
        """Returns the log of a job that fails."""
        for manifest in self.manifests(phase, **changes):
            job = output("kubectl", "-n", NAMESPACE, "create", "-f", "-", "-o", "name", input=manifest).strip()

            def conditions() -> set[str]:
                return set(kubectl("get", job, "-o", "jsonpath={.status.conditions[*].type}").split())

            wait_for(f"{job} ends", lambda: conditions() & {"Complete", "Failed"})
            failure = kubectl("logs", job) if "Failed" in conditions() else None
            kubectl("delete", job, "--cascade=foreground")
            if failure is not None:
                return failure
        return None

    def apply(self, verb: str) -> subprocess.CompletedProcess:
        return subprocess.run(["kubectl", "-n", NAMESPACE, verb, "-f", "-"], input="\n---\n".join(self.manifests(None)), text=True,
                              capture_output=True)

    def upgrade(self, **changes):
        self.values |= {key.replace("__", "."): value for key, value in changes.items()}
        assert (failure := self.run_hooks("pre-upgrade")) is None, failure
        assert (applied := self.apply("apply")).returncode == 0, applied.stderr
        kubectl("wait", "--for=condition=complete", "job", "-l", "app.kubernetes.io/component=secrets", "--timeout=180s")
        self.wait_updated()
        assert (failure := self.run_hooks("post-upgrade")) is None, failure

    def create_client_files(self, user):
        found = secrets()
        (self.folder / "ca.crt").write_bytes(found[f"{RELEASE}-tls"]["ca.crt"])
        return {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user,
                "sasl.password": found[f"{RELEASE}-passwords"][user].decode(), "ssl.ca.location": str(self.folder / "ca.crt")}

    # The steps in order.

    def first_sync(self):
        output("kubectl", "create", "namespace", NAMESPACE)
        output("kubectl", "label", "namespace", NAMESPACE, "pod-security.kubernetes.io/enforce=restricted")
        self.upgrade()
        assert kubectl("exec", f"{RELEASE}-broker-0", "--", "id", "-u").strip() == str(USER_ID)
        for claim in json.loads(kubectl("get", "pvc", "-o", "json"))["items"]:
            assert claim["metadata"]["annotations"]["argocd.argoproj.io/sync-options"] == "Prune=false,Delete=false", claim
        self.log_in()
        self.cluster.create_topic(TOPIC, seconds=60)
        self.start_load()

    def no_difference(self):
        before = secrets()
        arguments = ["template", RELEASE, str(self.chart), "-n", NAMESPACE, *self.value_arguments()]
        assert output(self.helm, *arguments, "--is-upgrade") == output(self.helm, *arguments)
        assert (compared := self.apply("diff")).returncode == 0, compared.stdout + compared.stderr
        self.upgrade()
        assert secrets() == before

    def new_user(self):
        """Only the gateways' certificate, the new password and the record of users change."""
        before = secrets()
        self.upgrade(sasl__users=f"{{{USER},{OTHER},third}}")
        assert self.topics(self.create_client_files("third")) is not None
        after = secrets()
        del after[f"{RELEASE}-passwords"]["third"]
        assert after[f"{RELEASE}-cluster"].pop("access") == before[f"{RELEASE}-cluster"].pop("access").rstrip() + b"\nuser third\n"
        assert after.pop(f"{RELEASE}-tls")["ca.crt"] == before.pop(f"{RELEASE}-tls")["ca.crt"] and after == before

    def refused_changes(self):
        kubectl("create", "secret", "generic", "own", f"--from-literal=tls.crt={secrets()[f'{RELEASE}-ca']['tls.crt'].decode()}")
        for change, reason in (({"clusterId": "A" * 22}, "clusterId cannot change"), ({"broker.replicaCount": 3}, "broker 3 has replicas"),
                               ({"broker.replicaCount": 3, "tls.enabled": "false"}, "the security protocol cannot change"),
                               ({"tls.existingSecret": "own", "broker.gateway.enabled": "true"}, "is not valid for")):
            assert reason in (failure := self.run_hooks("pre-upgrade", **change) or ""), failure

    def replaced_authority(self):
        """A sync is refused while the Secret has a CA that the running pods do not use."""
        def store(certificate: bytes) -> None:
            kubectl("patch", "secret", f"{RELEASE}-internal-ca", "-p", json.dumps({"stringData": {"tls.crt": certificate.decode()}}))

        before = secrets()
        store(before[f"{RELEASE}-ca"]["tls.crt"])
        try:
            assert "has been replaced" in (failure := self.run_hooks("pre-upgrade") or ""), failure
        finally:
            store(before[f"{RELEASE}-internal-ca"]["tls.crt"])
        assert (failure := self.run_hooks("pre-upgrade")) is None, failure

    def drained_broker(self):
        self.upgrade(broker__replicaCount=3, broker__scaleIn="drain")
        assert self.brokers_with_replicas() == {0, 1, 2}
        self.end_load()
        self.check_records()
