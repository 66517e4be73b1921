"""Measures how long clients wait after each fault, with a raw client that has one request at a time (p50 and p99)."""

import random
import signal
import threading
import time

from chaos.cluster import ScenarioFailed, wait_for
from chaos.history import History
from chaos.load import Load
from chaos.scenarios import check_history
from harness import wire

# A paused broker is demoted. After relapses, it stays out of the ISRs for a minute.
REJOIN_AFTER_PAUSE_S = 120


def percentiles(values):
    """Returns p50, p99 (nearest rank) and the maximum of a list of seconds, in milliseconds."""
    if not values:
        return {"n": 0}
    ordered = sorted(values)

    def rank(q):
        return round(1000 * ordered[min(len(ordered) - 1, max(0, -(-len(ordered) * q // 100) - 1))])

    return {"n": len(ordered), "p50_ms": rank(50), "p99_ms": rank(99), "max_ms": round(1000 * ordered[-1])}


class Probe:
    """A raw client of one gateway, which reconnects when its connection breaks."""

    def __init__(self, address, timeout=2.0):
        self.address, self.timeout, self._connection = address, timeout, None

    def produce(self, topic, partition, value, acks=-1, timeout_ms=1500):
        """Returns (error code, base offset), or (None, reason) if the connection broke or there was no response."""
        try:
            if self._connection is None:
                self._connection = wire.Connection(self.address, self.timeout)
            return wire.produce(
                self._connection, topic, wire.batch([value]), partition, acks=acks, timeout_ms=timeout_ms
            )
        except (wire.Closed, OSError, EOFError, AssertionError) as error:
            self.close()
            return None, type(error).__name__

    def fetch(self, topic, partition, offset, max_wait_ms=100):
        """Fetches once. Returns (error code, high watermark, records), or (None, reason, b"")."""
        try:
            if self._connection is None:
                self._connection = wire.Connection(self.address, self.timeout)
            body = wire.fetch_body(topic, [(partition, offset)], max_wait_ms=max_wait_ms)
            answer = wire.decode_fetch(self._connection.request(wire.FETCH, 7, body))
            _, _, code, high, records = answer[2][0]
            return code, high, records
        except (wire.Closed, OSError, EOFError, AssertionError, IndexError) as error:
            self.close()
            return None, type(error).__name__, b""

    def close(self):
        if self._connection is not None:
            self._connection.socket.close()
            self._connection = None


def writable_after(cluster, topic, partitions, start, seconds=30, gateway=0):
    """Returns the time in seconds from `start` until each of `partitions` has accepted a record with acks=all. Uses
    one thread per partition."""
    taken, threads = {}, []

    def probe(partition):
        client = Probe(cluster.gateway_address(gateway), timeout=0.3)
        while time.monotonic() - start < seconds:
            code, _ = client.produce(topic, partition, b"probe:0:0:")
            if code == 0:
                taken[partition] = time.monotonic() - start
                break
            time.sleep(0.01)
        client.close()

    for partition in partitions:
        threads.append(threading.Thread(target=probe, args=(partition,), daemon=True))
        threads[-1].start()
    for thread in threads:
        thread.join(seconds + 5)
    missing = sorted(set(partitions) - set(taken))
    if missing:
        raise ScenarioFailed(f"partitions {missing} of {topic} accepted no record within {seconds} s")
    return list(taken.values())


def led_by(cluster, topic, broker):
    return [n for n, p in cluster.partitions(topic).items() if p.leader == broker]


def wait_leader_on_each_broker(cluster, topic, seconds=40):
    """Waits until each broker leads a partition of the topic. Requests preferred leader elections in the meantime."""
    from confluent_kafka import ElectionType

    cluster.wait_in_sync(topic)

    def spread_out():
        parts = cluster.partitions(topic).values()
        if len({p.leader for p in parts}) == 3:
            return True
        cluster.admin.elect_leaders(ElectionType.PREFERRED).result(5)
        return False

    wait_for("each broker leads a partition", spread_out, seconds, every=0.2)


def broker_kills(context, cluster, topic, count):
    """Kills a broker. Measures the time until its partitions are writable again, and the time from its restart until
    it is in every ISR."""
    rng, writable, followers, rejoined = random.Random(context.seed), [], [], []
    for number in range(count):
        wait_leader_on_each_broker(cluster, topic)
        broker = rng.randrange(3)
        led = led_by(cluster, topic, broker)
        others = [p for p in range(6) if p not in led]
        at = cluster.signal("broker", broker, signal.SIGKILL)
        writable.append(max(writable_after(cluster, topic, led, at)))
        followers.append(max(writable_after(cluster, topic, others, at)))
        cluster.script("kill", "broker", broker)
        wait_for("the killed broker is removed from the ISR", lambda: all(
            broker not in p.isrs for p in cluster.partitions(topic).values()), 20, every=0.05)
        start = time.monotonic()
        cluster.restart("broker", broker)
        cluster.wait_in_sync(topic)
        rejoined.append(time.monotonic() - start)
        context.log(f"broker kill {number + 1}: writable after {writable[-1]:.2f} s, in the ISR {rejoined[-1]:.2f} s after start")
    return {
        "broker_kill_writable": percentiles(writable), "broker_kill_other_partitions": percentiles(followers),
        "broker_restart_to_isr": percentiles(rejoined),
    }


def broker_pauses(context, cluster, topic, count):
    """Pauses a broker, which the controller notices only when its session expires."""
    rng, writable = random.Random(context.seed + 1), []
    for number in range(count):
        wait_leader_on_each_broker(cluster, topic)
        broker = rng.randrange(3)
        led = led_by(cluster, topic, broker)
        at = cluster.pause("broker", broker)
        try:
            writable.append(max(writable_after(cluster, topic, led, at)))
        finally:
            cluster.resume("broker", broker)
        context.log(f"broker pause {number + 1}: writable after {writable[-1]:.2f} s")
        cluster.wait_in_sync(topic, REJOIN_AFTER_PAUSE_S)
    return {"broker_pause_writable": percentiles(writable)}


def controller_kills(context, cluster, topic, count):
    """Kills the active controller under load. Measures the time until the next one takes over. No produce request may
    fail."""
    history, elected = History(), []
    load = Load(cluster, history, topic, context.run_id, consumers=0).start()
    load.wait_acked(100)
    for number in range(count):
        leader = wait_for("there is an active controller", lambda: [cluster.controller_leader()], 20)[0]
        at = cluster.kill("controller", leader)

        def new_active_controller(old=leader):
            now = cluster.controller_leader(2)
            return [now] if now != old else None

        wait_for("another controller becomes active", new_active_controller, 20, every=0.02)
        elected.append(time.monotonic() - at)
        context.log(f"controller leader kill {number + 1}: another one is active after {elected[-1]:.2f} s")
        load.wait_acked(30)
        cluster.restart("controller", leader)
    load.finish()
    check_history(context, cluster, load, history, "timing-controllers")
    if load.errors:
        raise ScenarioFailed(f"clients got errors when a controller was killed: {dict(load.errors)}")
    return {
        "controller_leader_kill_elected": percentiles(elected), "controller_kill_failed_produces": len(load.delivery_errors),
        "controller_kill_longest_ack_gap_ms": round(1000 * load.longest_gap()),
    }


def gateway_kills(context, cluster, topic, count):
    """Kills a gateway under load. Measures the longest time without an acknowledgement until clients use the other
    gateway."""
    history, gaps = History(), []
    load = Load(cluster, history, topic, f"{context.run_id}g", producers=1, consumers=0, rate=200).start()
    load.wait_acked(100)
    for number in range(count):
        gateway = number % 2
        before = len(load.ack_times)
        at = cluster.kill("gateway", gateway)
        load.wait_acked(200, 60)
        times = [at, *load.ack_times[before:]]
        gaps.append(max(b - a for a, b in zip(times, times[1:])))
        cluster.restart("gateway", gateway)
        load.wait_acked(50)
        context.log(f"gateway kill {number + 1}: longest gap {gaps[-1]:.2f} s")
    load.finish()
    check_history(context, cluster, load, history, "timing-gateways")
    return {"gateway_kill_longest_ack_gap": percentiles(gaps)}


def starts(context, count):
    """Measures the time from the start of an empty cluster until a record of a new topic with three replicas is
    acknowledged."""
    taken = []
    for number in range(count):
        # The client of the previous cluster still requests its topic on the same ports, which would create it here.
        topic = f"first-{number}"
        cluster = context.cluster(start=False)
        at = time.monotonic()
        cluster.up()
        cluster.create_topic(topic, 1)
        writable_after(cluster, topic, [0], at, 60)
        taken.append(time.monotonic() - at)
        cluster.destroy()
    return {"start_to_first_ack": percentiles(taken)}


def measure(context, kills=20):
    """Runs all measurements on one cluster, each with its own topic."""
    figures = starts(context, 3)
    cluster = context.cluster()
    for name in ("brokers", "pauses", "controllers", "gateways"):
        cluster.create_topic(f"timing-{name}")
    figures |= gateway_kills(context, cluster, "timing-gateways", max(4, kills // 2))
    figures |= controller_kills(context, cluster, "timing-controllers", max(4, kills // 2))
    figures |= broker_kills(context, cluster, "timing-brokers", kills)
    figures |= broker_pauses(context, cluster, "timing-pauses", max(4, kills // 4))
    return figures
