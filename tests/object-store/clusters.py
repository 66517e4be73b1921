"""Follows docs/operating/backups.md and docs/operating/restoring.md with real processes and a real S3 server, also with bad input."""

import contextlib
import datetime
import json
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Iterator

from harness import processes, s3, servers
from harness.s3_proxy import Proxy
from harness.waiting import Wait

WAIT_S = 120
TOPIC = "orders"
# Status and code of the store's answer, and what the node must say about it.
REFUSALS = [
    (403, "AccessDenied", "need the permissions"),
    (507, "QuotaExceeded", "full or over its quota"),
    (400, "ExpiredToken", "the session token has expired"),
]
wait_for = Wait(WAIT_S, every=0.2)


class Site:
    """A prefix of the bucket. Nodes reach it through a proxy."""

    def __init__(self, binary: str, port: int, prefix: str) -> None:
        self.binary, self.prefix, self.url = binary, prefix, f"s3://{s3.BUCKET}/{prefix}"
        self.proxy, self.bucket = Proxy(port), s3.client("s3", port)
        self.options = ["--option", "aws_region=us-east-1", "--option", f"aws_endpoint=http://127.0.0.1:{port}"]

    def strom(self, *arguments: str, records: str = "", code: int | None = 0) -> str:
        """Returns the output, and the errors if the command fails."""
        done = subprocess.run([self.binary, *arguments], input=records, capture_output=True, text=True, timeout=WAIT_S, check=False)
        assert code in (None, done.returncode), f"{arguments}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout + (done.stderr if done.returncode else "")

    def backup(self, *arguments: str, cluster: str = "", code: int | None = 0) -> str:
        return self.strom("backup", *arguments, "--from", f"{self.url}/{cluster}", *self.options, code=code)

    def objects(self, folder: str) -> list[str]:
        """The names of all objects in folders of this name."""
        pages = self.bucket.get_paginator("list_objects_v2").paginate(Bucket=s3.BUCKET, Prefix=f"{self.prefix}/")
        return [name for name in pages.search("Contents[].Key") if name and f"/{folder}/" in name]

    @contextlib.contextmanager
    def node(self, cluster: str, *settings: str) -> Iterator[Node]:
        """Runs a node with backups. Its disk is lost at the end."""
        with tempfile.TemporaryDirectory(prefix="strom-objects-") as directory:
            server = servers.Standalone(self.binary, directory)
            server.settings = [
                f"strom.cluster.id={cluster}", f"strom.object.store.url={self.url}",
                f"strom.object.store.options=aws_region=us-east-1,aws_endpoint=http://127.0.0.1:{self.proxy.port}",
                "strom.backup.enable=true", "strom.backup.interval.ms=1000", *settings,
            ]
            try:
                server.start()
                yield Node(self, server, cluster)
                assert not processes.faults(server.logs())
            except AssertionError as error:
                error.add_note(processes.tail(server.log))
                raise
            finally:
                server.kill()


class Node:
    def __init__(self, site: Site, server: servers.Standalone, cluster: str) -> None:
        self.site, self.server, self.cluster = site, server, cluster

    def strom(self, *arguments: str, records: str = "", code: int | None = 0) -> str:
        return self.site.strom(*arguments, "-b", self.server.bootstrap, records=records, code=code)

    def read(self, topic: str) -> list[str]:
        return self.strom("consume", topic, "--from-beginning", "-e").split()

    def back_up(self, *records: str) -> str:
        """Writes records, and returns the time of a restore point that has them."""
        self.strom("topic", "create", TOPIC, "--if-not-exists")
        self.strom("produce", TOPIC, records="\n".join(records))
        written = datetime.datetime.now(datetime.UTC)
        # A cluster without changes writes no restore points.
        self.strom("topic", "create", f"change-{time.time_ns()}")
        wait_for("a restore point", lambda: (last := self.last_point()) and datetime.datetime.fromisoformat(last) > written)
        return self.last_point()

    def last_point(self) -> str:
        listed = self.site.backup("list", "-o", "json", cluster=self.cluster, code=None)
        return json.loads(listed)["last"] if '"last"' in listed else ""

    def wait_for_status(self, text: str) -> None:
        def status() -> str:
            try:
                with urllib.request.urlopen(f"http://{self.server.admin}/status", timeout=10) as answer:
                    return answer.read().decode()
            except urllib.error.HTTPError as error:
                return error.read().decode()

        wait_for(f"a status with '{text}'", lambda: text in status())


FIRST, SECOND, THIRD = (f"{name}AAAAAAAAAAAAAAAA" for name in ("first0", "second", "third0"))


def a_topic_and_a_cluster_are_restored_to_a_moment(site: Site) -> None:
    with site.node(FIRST) as old:
        moment = old.back_up("a", "b")
        old.back_up("mistake")
        assert f"from {TOPIC}@{moment}" in old.strom("topic", "restore", TOPIC, "--time", moment, "--to", "copy")
        assert old.read("copy") == ["a", "b"]
        newest = old.back_up("c")
        old.strom("topic", "delete", TOPIC, "--yes")
        old.strom("topic", "restore", TOPIC, "--time", newest)
        assert old.read(TOPIC) == ["a", "b", "mistake", "c"]
    site.backup("verify", "--full", "--time", moment)
    with site.node(SECOND, f"strom.restore.from={site.url}", f"strom.restore.time={moment}") as new:
        new.strom("cluster", "health", "--exit-when-healthy")
        assert new.read(TOPIC) == ["a", "b"]
        new.back_up("d")
    assert "has the backups of several clusters" in site.backup("list", code=1)
    # The second attempt must not use the objects of the first one.
    with site.node(SECOND, f"strom.restore.from={site.url}/{FIRST}") as again:
        again.wait_for_status(f"cluster: the object store has the backup of another cluster with the id {SECOND}")


def backups_continue_after_the_store_has_refused_requests(site: Site) -> None:
    with site.node(FIRST) as node:
        node.back_up("first")
        for status, code, cause in REFUSALS:
            site.proxy.refusal = (status, code)
            node.strom("produce", TOPIC, records=code)
            node.wait_for_status(cause)
        site.proxy.refusal = (503, "SlowDown")
        node.strom("produce", TOPIC, records="SlowDown")
        seen = site.proxy.requests.total()
        wait_for("retries", lambda: site.proxy.requests.total() > seen + 2)
        site.proxy.refusal = None
        moment = node.back_up("last")
        site.backup("verify", "--full")
        node.strom("topic", "restore", TOPIC, "--time", moment, "--to", "copy")
        assert node.read("copy") == ["first", *(code for _, code, _ in REFUSALS), "SlowDown", "last"]


def a_cluster_with_the_same_id_leaves_the_backup_alone(site: Site) -> None:
    with site.node(FIRST) as old:
        old.back_up("a")
    before = site.objects("restore")
    with site.node(FIRST) as new:
        new.strom("topic", "create", "other")
        new.wait_for_status(f"the backup of another cluster with the id {FIRST}")
    with site.node(FIRST, f"strom.restore.from={site.url}") as new:
        new.wait_for_status("The new cluster has the id of the cluster in the backup")
    assert site.objects("restore") == before


def a_wrong_time_or_a_cluster_with_topics_is_refused(site: Site) -> None:
    with site.node(FIRST) as old:
        old.back_up("a")
        refusal = old.strom("topic", "restore", TOPIC, "--time", "1h", "--to", "copy", code=1)
        assert "The nearest one is" in refusal and "`strom backup list`" in refusal, refusal
    with site.node(SECOND, f"strom.restore.from={site.url}", "strom.restore.time=2001-01-01T00:00:00Z") as new:
        new.wait_for_status("there is no restore point for 2001-01-01T00:00:00.000Z. The nearest one is")
        assert "waiting for the topics of a backup" in new.strom("cluster", "health", code=3)
    with site.node(THIRD, "strom.backup.enable=false") as used:
        used.strom("topic", "create", "precious")
        used.server.stop()
        used.server.settings.append(f"strom.restore.from={site.url}")
        used.server.start()
        used.wait_for_status("only be restored into a cluster without topics. This one has 1: precious")


def a_backup_without_topics_is_restored(site: Site) -> None:
    with site.node(FIRST) as old:
        wait_for("a restore point", old.last_point)
    with site.node(SECOND, f"strom.restore.from={site.url}") as new:
        new.strom("cluster", "health", "--exit-when-healthy")


def damaged_and_deleted_objects_are_reported(site: Site) -> None:
    with site.node(FIRST) as node:
        restore = ["topic", "restore", TOPIC, "--time", node.back_up("precious")]
        objects = site.objects("increments") + site.objects("segments")
        # An object that is denied for a moment is not missing.
        site.proxy.range_refusal = (400, "KMS.DisabledException")
        node.strom(*restore, "--to", "whole", "--allow-missing", "--no-wait")
        node.wait_for_status("no access to the object store")
        site.proxy.range_refusal = None
        # This saves the pause before the next attempt.
        node.server.stop()
        node.server.start()
        assert node.read("whole") == ["precious"]
        for name in objects:
            content = site.bucket.get_object(Bucket=s3.BUCKET, Key=name)["Body"].read()
            site.bucket.put_object(Bucket=s3.BUCKET, Key=name, Body=content.replace(b"precious", b"damaged!"))
        assert "is damaged at byte" in site.backup("verify", "--full", code=1)
        assert "has made no progress" in node.strom(*restore, "--to", "damaged", "--stall-timeout", "1s", code=4)
        node.wait_for_status("is damaged at byte")
        for name in objects:
            site.bucket.delete_object(Bucket=s3.BUCKET, Key=name)
        assert "offsets from 0 to 0 are missing" in site.backup("verify", code=1)
        assert "records are missing in the backup" in node.strom(*restore, "--to", "copy", code=1)
        node.strom(*restore, "--to", "copy", "--allow-missing")


SCENARIOS = [
    a_topic_and_a_cluster_are_restored_to_a_moment,
    backups_continue_after_the_store_has_refused_requests,
    a_cluster_with_the_same_id_leaves_the_backup_alone,
    a_wrong_time_or_a_cluster_with_topics_is_refused,
    a_backup_without_topics_is_restored,
    damaged_and_deleted_objects_are_reported,
]
