"""The incidents. Each is a context manager that yields the expected finding once it has begun, and repairs it at the end."""

import contextlib
import dataclasses
import os
import signal
import time

from confluent_kafka import AcknowledgeType, Producer
from testbed import SMALL_DISK

from harness.results import Missing

INCIDENTS = {}
BROKER, GATEWAY = ("broker", 1), ("gateway", 0)


@dataclasses.dataclass
class Expected:
    kind: str
    # A regular expression.
    cause: str
    # `group describe` must show the finding for this group.
    group: str | None = None


def incident(function):
    INCIDENTS[function.__name__] = contextlib.contextmanager(function)
    return function


@contextlib.contextmanager
def repaired_by(repair, *arguments):
    try:
        yield
    finally:
        repair(*arguments)


def paused(bed, node):
    bed.nodes.processes[node].send_signal(signal.SIGSTOP)
    return repaired_by(bed.nodes.processes[node].send_signal, signal.SIGCONT)


def killed(bed, *nodes):
    bed.nodes.stop(*nodes)
    return repaired_by(bed.nodes.start, *nodes)


def topic(bed, name, options=""):
    bed.strom(f"topic create {name} {options}")
    return repaired_by(bed.strom, f"topic delete {name} --yes")


@incident
def dead_broker(bed):
    with killed(bed, ("broker", 0)):
        yield Expected("broker-down", "Broker 0 is down, because its process has crashed")


@incident
def hanging_broker(bed):
    with paused(bed, BROKER):
        yield Expected("hanging-broker", "Broker 1 hangs")


@incident
def hanging_gateway(bed):
    with paused(bed, GATEWAY):
        yield Expected("hanging-gateway", f"Gateway 127.0.0.1:{bed.base_port} does not respond")


@incident
def dead_gateway(bed):
    with killed(bed, ("gateway", 1)):
        yield Expected("gateway-down", f"Gateway 127.0.0.1:{bed.base_port + 100} is down")


@incident
def lost_quorum(bed):
    with killed(bed, *bed.nodes.controllers[:2]):
        yield Expected("no-quorum", "lost their quorum")


@incident
def restarting_broker(bed):
    def crash(stopped):
        while not stopped.is_set():
            bed.nodes.stop(SMALL_DISK)
            bed.nodes.launch(SMALL_DISK)
            time.sleep(5)

    with bed.clients.start(crash):
        yield Expected("restart-loop", "Broker 2 restarts again and again")


@incident
def full_disk(bed):
    if not bed.has_own_disks:
        raise Missing("the right to mount a small file system (root)")
    filler = bed.nodes.data_dir(SMALL_DISK) / "filler"
    with open(filler, "wb") as file, repaired_by(filler.unlink):
        space = os.statvfs(filler)
        os.posix_fallocate(file.fileno(), 0, space.f_bavail * space.f_frsize - (8 << 20))
        file.close()
        yield Expected("full-disk", "The disk of broker 2 is full")


@incident
def slow_disk(bed):
    def restart(delay_us):
        bed.nodes.sync_delays_us[node] = delay_us
        bed.nodes.stop(node, sign=signal.SIGTERM if delay_us else signal.SIGKILL)
        # With the slow disk, it may never be ready.
        bed.nodes.launch(node)

    node = ("broker", 0)
    with repaired_by(restart, 0):
        restart(400_000)
        yield Expected("slow-disk", "The disk of broker 0 is slow")


@incident
def failed_log_directory(bed):
    disk, away = bed.dir / "second-disk", bed.dir / "unplugged"
    disk.rename(away)
    with repaired_by(lambda: (bed.nodes.stop(BROKER), away.rename(disk), bed.nodes.start(BROKER))), topic(bed, "audit", "--partitions 12"):
        # Open files stay usable, so the broker notices it with the first new log.
        with bed.clients.producer("audit"):
            yield Expected("failed-directory", "second-disk.* of broker 1 has failed")


@incident
def stopped_group(bed):
    with bed.clients.consumer("orders", "shipping"):
        bed.wait_until_keeps_up("shipping")
    with repaired_by(bed.strom, "group delete shipping --yes"):
        yield Expected("stopped-group", "Group shipping has no consumers", "shipping")


@incident
def slow_group(bed):
    bed.billing["seconds"] = 0.1
    with repaired_by(bed.billing.clear):
        yield Expected("slow-group", "Group billing reads more slowly", "billing")


@incident
def stuck_partition(bed):
    bed.billing["stuck"] = 3
    with repaired_by(bed.billing.clear):
        yield Expected("stuck-partition", "Group billing is stuck in partition 3 of orders", "billing")


@incident
def hot_key(bed):
    slow = {"seconds": 0.02}
    with topic(bed, "clicks", "--partitions 4"), bed.clients.producer("clicks", 12), bed.clients.consumer("clicks", "analytics", slow):
        bed.wait_until_keeps_up("analytics")
        with bed.clients.producer("clicks", 200, key=lambda _: "robot"):
            yield Expected("hot-partition", r"Partition \d of clicks gets far more", "analytics")


@incident
def constant_rebalances(bed):
    def join_and_leave(stopped):
        while not stopped.is_set():
            with bed.clients.consumer("orders", "billing"):
                time.sleep(4)
            time.sleep(3)

    with bed.clients.start(join_and_leave):
        yield Expected("rebalancing", "Group billing rebalances constantly", "billing")


@incident
def expired_records(bed):
    with topic(bed, "sensors", "--config segment.ms=1000"), bed.clients.producer("sensors", 10):
        with bed.clients.consumer("sensors", "archive"):
            bed.wait_until_keeps_up("archive")
        bed.strom("topic alter sensors --config retention.ms=2000 --yes")
        yield Expected("expired-records", "deleted before group archive read them", "archive")


@incident
def open_transaction(bed):
    producer = Producer(bed.clients.connection | {"transactional.id": "refunds", "transaction.timeout.ms": 600_000})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("payments", b"{}", partition=0)
    producer.flush()
    with repaired_by(producer.abort_transaction):
        yield Expected("open-transaction", "The open transaction refunds blocks consumers", "ledger")


@incident
def quota(bed):
    bed.strom("quota alter --client exporter --set producer_byte_rate=2000")
    with repaired_by(bed.strom, "quota alter --client exporter --delete producer_byte_rate"):
        with bed.clients.producer("idle", 10, value=b"x" * 1000, settings={"client.id": "exporter"}):
            yield Expected("quota", "exporter .* throttled by the quota producer_byte_rate")


@incident
def large_records(bed):
    with topic(bed, "photos", "--config max.message.bytes=1000"), bed.clients.producer("photos", 2, value=b"x" * 2000):
        yield Expected("record-too-large", "photos refuses records that are too large")


@incident
def missing_acl(bed):
    with bed.clients.producer("orders", 2, settings=bed.login("secret")):
        yield Expected("missing-acl", "User:shop has no ACL for .* on the topic orders")


@incident
def wrong_password(bed):
    with bed.clients.producer("prices", 2, settings=bed.login("wrong")):
        yield Expected("failed-login", "Logins of the user shop fail")


@incident
def invalid_records(bed):
    with bed.clients.producer("prices", 2, key=lambda _: None):
        yield Expected("invalid-record", "prices refuses records that are invalid")


@incident
def mistyped_topic(bed):
    with bed.clients.producer("ordres", 2, settings={"allow.auto.create.topics": False}):
        yield Expected("unknown-topic", "ordres does not exist")


@incident
def refusing_object_store(bed):
    away = bed.dir / "bucket-away"
    bed.bucket.rename(away)
    bed.bucket.touch()
    with repaired_by(lambda: (bed.bucket.unlink(), away.rename(bed.bucket))):
        yield Expected("object-store", "object store")


@incident
def dead_mirror_source(bed):
    bed.source.kill()
    bed.source.wait()
    with repaired_by(bed.start_source):
        yield Expected("mirror", "Mirror old cannot use its source cluster")


@incident
def missing_dead_letter_topic(bed):
    bed.strom("config alter --group mailers --set errors.deadletterqueue.topic.name=dlq.mails")
    with repaired_by(bed.strom, "topic create dlq.mails --config errors.deadletterqueue.group.enable=true"):
        bed.closers.enter_context(bed.clients.share_consumer("jobs", "mailers", AcknowledgeType.REJECT))
        yield Expected("dead-letters", "mailers cannot write to its dead-letter topic", "mailers")


@incident
def expiring_certificate(bed):
    bed.authority.issue("gateway", days=3)
    with repaired_by(bed.authority.issue, "gateway"):
        yield Expected("expiring-certificate", "listener SSL expires soon")
