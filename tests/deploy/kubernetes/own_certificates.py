"""Tests internalTls.existingSecret: each broker sees only its own key, and loads a renewed certificate without a restart."""

import pathlib
import tempfile

from security import NAMESPACE, RELEASE, RENEWED_MAX, kubectl, output

from harness import ROOT
from harness.waiting import Wait

SECRET = "own-certificates"


def apply(*words: str) -> None:
    """Creates or changes the object of a `kubectl create` command."""
    output("kubectl", "-n", NAMESPACE, "apply", "--server-side", "-f", "-", input=kubectl("create", *words, "--dry-run=client", "-o", "json"))


class OwnCertificates:
    """Steps for ReleaseTest."""

    def __init__(self, options, helm, addresses):
        super().__init__(options, helm, addresses)
        self.scratch = tempfile.TemporaryDirectory()
        self.folder = pathlib.Path(self.scratch.name)
        self.values |= {"internalTls.enabled": "true", "internalTls.existingSecret": SECRET}
        self.steps = [self.install, self.only_own_keys, self.renewed_certificate]

    def store_certificates(self) -> None:
        """Generates the missing certificates, and stores all in the Secret."""
        output(str(ROOT / "scripts/certificates"), str(self.folder), "3")
        apply("secret", "generic", SECRET, *(f"--from-file={file}" for file in self.folder.iterdir() if file.name != "ca.key"))

    def install(self) -> None:
        apply("namespace", NAMESPACE)
        self.store_certificates()
        super().install()

    def only_own_keys(self) -> None:
        for n in range(3):
            # The image may lack `find`.
            found = kubectl("exec", f"{RELEASE}-broker-{n}", "--", "grep", "-Rls", "--include=*.key", "", "/etc/strom-tls", "/run")
            assert found.split() == [f"/etc/strom-tls/broker-{n}.key"], found

    def renewed_certificate(self) -> None:
        (self.folder / "broker-1.crt").unlink()
        self.store_certificates()
        Wait(RENEWED_MAX, every=2)("the broker's reload", lambda: "reloaded the certificates" in kubectl("logs", f"{RELEASE}-broker-1"))
