"""Starts the binary under test with the data directories of each release (../released). All data must be readable. New records
must follow the old ones, and both must be readable after a restart. A cluster that is restored from the release's backup must
have the same data.

  released.py --form standalone|cluster|cluster3 [--dir DIR]
"""

import argparse
import pathlib
import shutil
import tarfile
import tempfile

from checks import equal, expect, wait_for
from confluent_kafka import KafkaException
from released_contents import CHECKS, DELETED, NOT_IN_BACKUP, SECONDS, Contents, numbered

from harness import ports, processes, servers
from harness.results import Results

ARCHIVES = pathlib.Path(__file__).resolve().parents[1] / "released"
AUTHORIZER = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"]
# The restore points must not expire.
BACKUPS = ["remote.log.storage.system.enable=true", "strom.backup.enable=true", "strom.backup.retention.ms=3153600000000"]


class Archive:
    """An unpacked archive. One with a backup has the data directories in `data`, next to `bucket` and `moment`."""

    def __init__(self, file, binary, form, directory):
        self.name, self.form, self.directory = file.name.removesuffix(".tar.xz"), form, directory
        with tarfile.open(file) as tar:
            tar.extractall(directory)
            self.top = directory / tar.getnames()[0]
        self.release = self.name.partition("-")[0]
        releases = list(CHECKS)[: list(CHECKS).index(self.release) + 1]
        self.checks = [check for release in releases for check in CHECKS[release]]
        self.has_backup = "0.3" in releases
        self.bucket = f"file://{self.top}/bucket"
        self.binary = binary
        self.registry = f"127.0.0.1:{ports.free_base_port()}" if "0.4" in releases else None

    def server(self, data, settings):
        """Creates a server, without starting it."""
        if self.form == "standalone":
            server = servers.Standalone(self.binary, self.directory / f"standalone-{data.name}")
            data.rename(server.log.with_name("data"))
        else:
            # Gateways have no data. All of them would get the same port for the registry.
            server = servers.Cluster(self.binary, data, 3, 3, 2 if self.form == "cluster3" and not self.registry else 1)
        server.settings = [*AUTHORIZER, *settings]
        if self.registry:
            server.settings.append(f"strom.schema.registry.listener=PLAINTEXT://{self.registry}")
        return server

    def original(self):
        if not self.has_backup:
            return self.server(self.top, [])
        return self.server(self.top / "data", [*BACKUPS, f"strom.object.store.url={self.bucket}"])

    def restored(self):
        empty = self.directory / "restored"
        empty.mkdir()
        return self.server(empty, [f"strom.restore.from={self.bucket}"])

    def restores_a_deleted_topic(self, stored):
        moment, name = (self.top / "moment").read_text(), f"restored-{stored.added}"
        stored.strom("backup", "verify", "--full", "--from", self.bucket, "--time", moment)
        stored.strom("topic", "restore", DELETED, "--time", moment, "--to", name)
        equal(stored.values(name), numbered(500), name)


def has_all_leaders(stored):
    """A leader that has just started may not know its high watermark yet. librdkafka does not retry then."""
    topics = stored.admin.list_topics(timeout=SECONDS).topics
    try:
        return [stored.latest(name, partition=p) for name, topic in topics.items() if not name.startswith("__") for p in topic.partitions]
    except (KafkaException, TimeoutError):
        return None


def check_server(archive, server, starts, checks, results):
    try:
        for added, start in enumerate(starts):
            server.start()
            stored = Contents(archive.binary, server.bootstrap, archive.registry, added)
            wait_for("the leaders", lambda: has_all_leaders(stored), 2 * SECONDS)
            for check in checks:
                results.run(f"{archive.name}: {start}: {check.__name__}", check, stored)
            stored.close()
            server.stop()
        found = processes.faults(server.logs())
        expect(not found, f"log lines that show a bug: {found[:3]}")
    finally:
        for name in set(server.names()) - set(server.dead()):
            server.kill(name)


def check_archive(archive, results):
    checks = archive.checks
    if archive.has_backup:
        # This comes first, because the original adds restore points of the current version.
        of_backup = [check for check in checks if check not in NOT_IN_BACKUP.get(archive.release, ())]
        results.run(f"{archive.name}: the restore", check_server, archive, archive.restored(), ["restored"], of_backup, results)
        checks = [*checks, archive.restores_a_deleted_topic]
    starts = ["first start", "second start"]
    results.run(f"{archive.name}: both starts", check_server, archive, archive.original(), starts, checks, results)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--form", choices=servers.FORMS, required=True)
    parser.add_argument("--dir", help="directory for the unpacked data, which is kept")
    args = parser.parse_args()
    directory, results = pathlib.Path(args.dir or tempfile.mkdtemp(prefix="strom-released-")).resolve(), Results()
    binary = servers.find_binary(True)
    for file in sorted(ARCHIVES.glob("*-standalone-*" if args.form == "standalone" else "*-cluster-*")):
        check_archive(Archive(file, binary, args.form, directory / file.name.removesuffix(".tar.xz")), results)
    if not args.dir and not results.counts["FAIL"]:
        shutil.rmtree(directory, ignore_errors=True)
    results.exit()


if __name__ == "__main__":
    main()
