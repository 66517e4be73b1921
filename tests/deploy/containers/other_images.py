"""Runs compose files for other Kafka images, in which only the image's name is changed: compose/*.yaml."""

import os
import pathlib
import shutil
import subprocess
import tempfile

from chart import wait_for

FILES = sorted(pathlib.Path(__file__).with_name("compose").glob("*.yaml"))
# A user that the image does not have, like the owner of a developer's folder.
HOST_USER = 1234


class Project:
    """A running compose file. As a context manager it removes everything at the end."""

    def __init__(self, command, file, image, folder):
        self.words = [*command, "-p", f"strom-{file.stem}-{os.getpid()}", "-f", str(file)]
        self.environment = os.environ | {"IMAGE": image, "HOST_FOLDER": folder}
        self.service = {"apache": "broker", "bitnami-cluster": "kafka-0"}.get(file.stem, "kafka")

    def __enter__(self):
        return self

    def __exit__(self, kind, error, trace):
        if error is not None:
            subprocess.run([*self.words, "logs", "--tail", "15"], env=self.environment)
        self("down", "-v")

    def __call__(self, *words, stdin=None):
        ran = subprocess.run([*self.words, *words], env=self.environment, input=stdin, text=True, capture_output=True)
        if ran.returncode != 0:
            raise AssertionError(f"docker-compose {' '.join(words)}: {ran.stderr}")
        return ran.stdout

    def inside(self, *words, stdin=None):
        return self("exec", "-T", self.service, *words, stdin=stdin)

    def health(self):
        identifier = self("ps", "-q", self.service).strip()
        inspected = subprocess.run(["docker", "inspect", "-f", "{{.State.Health.Status}}", identifier], text=True,
                                   capture_output=True)
        return inspected.stdout.strip()


def run(command, image, note):
    """A record must survive `down` and `up`, and the file's own health check must work."""
    for file in FILES:
        folder = tempfile.mkdtemp()
        os.chown(folder, HOST_USER, HOST_USER)
        try:
            with Project(command, file, image, folder) as project:
                keeps_its_data(project)
                foreign = [path for path in pathlib.Path(folder).rglob("*") if path.stat().st_uid != HOST_USER]
                assert not foreign, f"files in the user's folder have another owner: {foreign[:3]}"
                assert file.stem != "apache" or any(pathlib.Path(folder).iterdir()), "the folder is empty"
            note(f"{file.name}: keeps its data, and its health check works")
        finally:
            shutil.rmtree(folder)


def keeps_its_data(project):
    server = ["--bootstrap-server", "localhost:9092"]
    project("up", "-d")
    wait_for("its health check passes", lambda: project.health() == "healthy")
    project.inside("kafka-topics.sh", *server, "--create", "--if-not-exists", "--topic", "orders")
    project.inside("kafka-console-producer.sh", *server, "--topic", "orders", stdin="one\n")
    project("down")
    project("up", "-d")
    wait_for("its health check passes again", lambda: project.health() == "healthy")
    read = project.inside("kafka-console-consumer.sh", *server, "--topic", "orders", "--from-beginning",
                          "--max-messages", "1")
    assert read == "one\n", f"read {read!r}"
    ends = project.inside("kafka-get-offsets.sh", *server, "--topic", "orders").split()
    assert sum(int(line.rpartition(":")[2]) for line in ends) == 1, ends
    refused = subprocess.run([*project.words, "exec", "-T", project.service, "kafka-topics.sh", "--bootstrap-server",
                              "localhost:1", "--list"], env=project.environment, capture_output=True)
    assert refused.returncode != 0, "kafka-topics.sh succeeds without a server"
