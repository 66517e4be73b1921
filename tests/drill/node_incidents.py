"""Incidents of nodes, their disks, and the services that they use."""

import contextlib
import os
import signal
import socket

from incident import EVENT, NOTICE, Action, Command, Incident, incident
from testbed import SMALL_DISK, wait_for

from harness.results import Missing

SECOND_GATEWAY = ("gateway", 1)


def replace(bed, node):
    bed.nodes.stop(node)
    bed.nodes.start(node)


def broker(node):
    return {"type": "broker", "id": node[1]}


@incident
def dead_broker(bed):
    node = ("broker", 1)
    bed.nodes.stop(node)
    repair = Action("start it again", lambda: bed.nodes.start(node))
    yield Incident("broker-down", "Broker 1 .*crashed", repair, bed.wait_until_works, broker(node))


@incident
def stopped_broker(bed):
    node = ("broker", 2)
    bed.nodes.stop(node, sign=signal.SIGTERM)
    repair = Action("until it is back", lambda: bed.nodes.start(node))
    yield Incident("restarting", "Broker 2 ", repair, bed.wait_until_works, broker(node), **NOTICE)


@incident
def hanging_broker(bed):
    node = ("broker", 0)
    bed.nodes.processes[node].send_signal(signal.SIGSTOP)
    repair = Action("kill it and start it again", lambda: replace(bed, node))
    yield Incident("hanging-broker", "Broker 0 hangs", repair, bed.wait_until_works, broker(node))


@incident
def throttled_broker(bed):
    node = ("broker", 1)

    def throttle(application):
        while not application.stopped.is_set():
            bed.nodes.processes[node].send_signal(signal.SIGSTOP)
            application.stopped.wait(1.2)
            bed.nodes.processes[node].send_signal(signal.SIGCONT)
            application.stopped.wait(2.8)

    with bed.clients.start(throttle) as throttling:
        repair = Action("CPU throttling", throttling.stop)
        yield Incident("slow-node", "Broker 1 or its network is unstable", repair, bed.wait_until_works, broker(node))


@incident
def hanging_gateway(bed):
    node = ("gateway", 0)
    bed.nodes.processes[node].send_signal(signal.SIGSTOP)
    repair = Action("kill it", lambda: replace(bed, node))
    yield Incident("hanging-gateway", f"127.0.0.1:{bed.base_port} ", repair, bed.wait_until_works, {"type": "gateway"})


@incident
def dead_gateway(bed):
    bed.nodes.stop(SECOND_GATEWAY)
    repair = Action("start it again", lambda: bed.nodes.start(SECOND_GATEWAY))
    yield Incident("gateway-down", f"127.0.0.1:{bed.base_port + 100} ", repair, bed.wait_until_works, {"type": "gateway"})


@incident
def wrong_address(bed):
    def restart():
        bed.overrides.pop(SECOND_GATEWAY)
        bed.nodes.restart(SECOND_GATEWAY)

    port = bed.base_port + 100
    with contextlib.ExitStack() as sockets:
        # They refuse connections, and no other program can get the clients' traffic.
        for offset in range(4):
            sockets.enter_context(socket.socket()).bind(("127.0.0.2", port + offset))
        advertised = bed.listeners(SECOND_GATEWAY).replace(f"127.0.0.1:{port}", f"127.0.0.2:{port}")
        bed.overrides[SECOND_GATEWAY] = {"advertised.listeners": advertised}
        bed.nodes.restart(SECOND_GATEWAY)
        own = {"bootstrap.servers": f"127.0.0.1:{port}", "topic.metadata.refresh.interval.ms": 2000}
        with bed.clients.producer("idle", 2, settings=own) as producer:
            repair = Action("advertised.listeners", restart)
            yield Incident("wrong-address", "", repair, producer.wait_until_works, {"type": "gateway"}, ("127.0.0.2",))


@incident
def lost_quorum(bed):
    nodes = bed.nodes.controllers[:2]
    bed.nodes.stop(*nodes)
    yield Incident("no-quorum", "quorum", Action("start the controllers", lambda: bed.nodes.start(*nodes)), bed.wait_until_works)


@incident
def restarting_broker(bed):
    def crash(application):
        while not application.stopped.is_set():
            bed.nodes.stop(SMALL_DISK)
            bed.nodes.launch(SMALL_DISK)
            application.stopped.wait(5)

    with bed.clients.start(crash) as killer:
        repair = Action("whether it was killed", killer.stop)
        yield Incident("restart-loop", "Broker 2 ", repair, bed.wait_until_works, broker(SMALL_DISK), becomes_event=True)


@incident
def full_disk(bed):
    if not bed.has_own_disks:
        raise Missing("the right to mount a small file system (root)")
    filler = bed.nodes.data_dir(SMALL_DISK) / "filler"
    with open(filler, "wb") as file:
        space = os.statvfs(filler)
        os.posix_fallocate(file.fileno(), 0, space.f_bavail * space.f_frsize - (8 << 20))
    repair = Action("enlarge the disk", bed.enlarge_small_disk)
    yield Incident("full-disk", "broker 2 ", repair, bed.wait_until_works, broker(SMALL_DISK))


@incident
def slow_disk(bed):
    def restart(delay_us):
        bed.nodes.sync_delays_us[node] = delay_us
        bed.nodes.stop(node, sign=signal.SIGTERM if delay_us else signal.SIGKILL)
        # With the slow disk, it may never be ready.
        bed.nodes.launch(node)

    node = ("broker", 0)
    restart(400_000)
    yield Incident("slow-disk", "broker 0 ", Action("check the disk", lambda: restart(0)), bed.wait_until_works, broker(node))


@incident
def failed_log_directory(bed):
    def plug_in():
        bed.nodes.stop(node, sign=signal.SIGTERM)
        away.rename(disk)
        bed.nodes.start(node)

    node, disk, away = ("broker", 1), bed.dir / "second-disk", bed.dir / "unplugged"
    disk.rename(away)
    # Open files stay usable, so the broker notices it with the first new log.
    with bed.topic("audit", "--partitions 12"), bed.clients.producer("audit") as producer:
        repair = Action("repair.* restart the broker", plug_in)
        yield Incident("failed-directory", "second-disk.* of broker 1", repair, producer.wait_until_works, broker(node))


@incident
def strict_min_isr(bed):
    node = ("broker", 2)
    with bed.topic("balances", "--config min.insync.replicas=3"), bed.clients.producer("balances", 4) as producer:
        producer.wait_until_works()
        bed.nodes.stop(node, sign=signal.SIGTERM)
        try:
            repair, details = Command("topic alter .*min.insync.replicas=2"), ("balances", r"min\.insync\.replicas\D{1,8}3")
            yield Incident("restarting", "Broker 2 ", repair, producer.wait_until_works, broker(node), details, severities=("failure",))
        finally:
            bed.nodes.start(node)


@incident
def unclean_election(bed):
    """The topic stays, because the event is about it."""

    def restore():
        def has_restored():
            bed.strom("trash restore metrics --to metrics-dropped", confirms=True)
            return True

        bed.strom("topic alter metrics --config unclean.leader.election.enable=false --yes")
        wait_for("the dropped records are restored", has_restored, every=1)

    def check_records():
        with bed.undone_by("topic delete metrics-dropped"):
            assert bed.strom("consume metrics-dropped --from-beginning -n 100") == "dropped\n" * 100

    leader, follower = ("broker", 1), ("broker", 0)
    bed.create_on_brokers("metrics", [1, 0], {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"})
    bed.strom("produce metrics", text="kept\n" * 100)
    bed.nodes.stop(follower, sign=signal.SIGTERM)
    wait_for("the follower has left the ISR", lambda: bed.partition("metrics")["isr"] == [1])
    bed.strom("produce metrics", text="dropped\n" * 100)
    bed.nodes.stop(leader, sign=signal.SIGTERM)
    bed.nodes.start(follower)
    wait_for("an unclean election", lambda: bed.partition("metrics")["leader"] == 0)
    bed.nodes.start(leader)
    repair, details = Action("trash.*unclean.leader.election.enable=false", restore), (r"\b100\b.*metrics-0",)
    yield Incident("unclean-election", "metrics", repair, check_records, details=details, related=("unsafe-topic",), **EVENT)


@incident
def refusing_object_store(bed):
    def restore():
        bed.bucket.unlink()
        away.rename(bed.bucket)

    def wait_for_upload():
        known = set(bed.bucket.rglob("*"))
        wait_for("an upload", lambda: set(bed.bucket.rglob("*")) - known)

    away = bed.dir / "bucket-away"
    bed.bucket.rename(away)
    bed.bucket.touch()
    yield Incident("object-store", "object store", Action("check the store", restore), wait_for_upload)


@incident
def dead_mirror_source(bed):
    def wait_for_copy():
        end = bed.partition("legacy")["end_offset"]
        wait_for("the mirror copies", lambda: bed.partition("legacy")["end_offset"] > end)

    bed.source.kill()
    bed.source.wait()
    repair = Action("source cluster runs", bed.start_source)
    yield Incident("mirror", "cannot use its source", repair, wait_for_copy, {"type": "mirror", "name": "old"})


@incident
def expiring_certificate(bed):
    bed.authority.issue("gateway", days=3)
    repair = Action("renew the certificate", lambda: bed.authority.issue("gateway"))
    own = {"bootstrap.servers": f"127.0.0.1:{bed.base_port + 20}", "security.protocol": "SSL", "ssl.ca.location": str(bed.authority.certificate)}

    def wait_for_new_client():
        with bed.clients.producer("idle", 2, settings=own) as producer:
            producer.wait_until_works()

    yield Incident("expiring-certificate", "listener SSL ", repair, wait_for_new_client, is_minor=True)
