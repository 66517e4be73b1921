"""Tests client metrics (KIP-714): the Java client and librdkafka push them with default settings. `strom client list` shows
them, and gateways forward them to an OpenTelemetry collector."""

import argparse
import json
import subprocess
import tempfile
import threading
import time

import java
from checks import check, end, equal, expect, run, wait_for
from otlp_receiver import Receiver
from target import Target

from harness import servers

TOOLS = "org.apache.kafka.tools"
TOOL = f"{TOOLS}.ClientMetricsCommand"
# Clients push at this interval once they know the subscription.
INTERVAL_MS = 500
# The gateway calls longer requests slow.
SLOW_MS = 100
BINARY = servers.find_binary(quick=False)


class Subscribed(Target):
    """A server with a subscription to all metrics, and the collector that it forwards them to."""

    def __init__(self, server, collector, check_name):
        super().__init__(server.bootstrap, check_name)
        self.server, self.collector = server, collector

    def strom(self, *arguments):
        done = subprocess.run([BINARY, *arguments], capture_output=True, text=True, timeout=30, check=False)
        expect(done.returncode == 0, f"strom {' '.join(arguments)}: {done.stderr}")
        return done.stdout

    def instances(self, client_id):
        """Returns the metrics of a client, and the client itself."""
        listed = self.strom("client", "list", "--admin", gateways(self.server), "-o", "json")
        clients = [client for client in json.loads(listed)["clients"] if client["client_id"] == client_id]
        return [(instance, client) for client in clients for instance in client["instances"]]

    def pushed(self, client_id, condition=bool):
        """Waits until a client has pushed metrics that fulfil the condition."""

        def found():
            return [pair for pair in self.instances(client_id) if condition(pair[0])]

        return wait_for(f"metrics of {client_id}", found, 30)[0]

    def java_consumer(self, topic, name):
        """Starts a Java consumer whose client id and group are `name`."""
        arguments = ["--bootstrap-server", self.bootstrap, "--topic", topic, "--from-beginning", "--group", name]
        program = java.Program(f"{TOOLS}.consumer.ConsoleConsumer", *arguments, "--command-property", f"client.id={name}")
        self.closers.append(program.stop)
        return program


@check(seconds=90)
def java_consumer(target):
    topic = target.topic()
    target.send_ok(topic, [b"%d" % n for n in range(100)])
    name = target.name("java")
    program = target.java_consumer(topic, name)
    wait_for("all records", lambda: len(program.lines) == 100, 30)

    def has_read_all(metrics):
        # The first metrics can be from the time when it joined the group.
        return metrics["lag"] == 0 and "waiting for new records" in metrics["explanation"]

    metrics, client = target.pushed(name, has_read_all)
    equal((client["software_name"], metrics["group_id"]), ("apache-kafka-java", name), "the consumer")


@check(seconds=90)
def java_producer(target):
    topic, name = target.topic(), target.name("java")
    # The tool delays records by a second unless it has another timeout.
    arguments = ["--bootstrap-server", target.bootstrap, "--topic", topic, "--timeout", "5"]
    arguments += ["--command-property", f"client.id={name}"]
    line = java.command(f"{TOOLS}.ConsoleProducer", *arguments)
    with subprocess.Popen(line, stdin=subprocess.PIPE, text=True, start_new_session=True) as producer:
        try:
            producer.stdin.write("a\n")
            producer.stdin.flush()
            metrics, _ = target.pushed(name, lambda metrics: metrics["request_ms"] is not None)
            # On a busy machine, the only record can be delayed.
            states = ("slow network",) if metrics["request_ms"] > SLOW_MS else ("sending without delay", "records wait in its buffer")
            expect(metrics["explanation"].startswith(states), f"the state does not fit the metrics: {metrics}")
        finally:
            producer.stdin.close()
            producer.wait(30)


@check(seconds=90)
def librdkafka_clients(target):
    topic = target.topic()
    consumer = target.consumer(client_id=target.name("consumer"))
    consumer.subscribe([topic])
    producer = target.producer(client_id=target.name("producer"))

    def consume():
        for _ in range(10):
            producer.produce(topic, b"x")
        producer.poll(0)
        consumer.poll(0.05)
        return target.instances(target.name("consumer")) and target.instances(target.name("producer"))

    wait_for("metrics of both clients", consume, 40)
    (_, client), *_ = target.instances(target.name("producer"))
    equal(client["software_name"], "confluent-kafka-python", "the software")


class SteadyProducer(threading.Thread):
    """A librdkafka producer that writes until end() is called."""

    def __init__(self, target, topic, name):
        super().__init__(daemon=True)
        self.producer, self.topic = target.producer(client_id=name), topic
        self.ending = threading.Event()
        target.closers.append(self.end)
        self.start()

    def run(self):
        while not self.ending.wait(0.05):
            self.producer.produce(self.topic, b"x")
            self.producer.poll(0)
        self.producer.flush(10)

    def end(self):
        self.ending.set()
        self.join(20)


def wait_for_pushes(target, names, count):
    """Waits until each client has pushed its metrics `count` more times."""
    times = {name: [] for name in names}

    def enough():
        for name in names:
            for metrics, _ in target.instances(name):
                pushed_at = time.monotonic() - metrics["pushed_ms_ago"] / 1000
                if not times[name] or pushed_at > times[name][-1] + INTERVAL_MS / 2000:
                    times[name].append(pushed_at)
        return min(map(len, times.values())) > count

    wait_for(f"{count} more pushes of {names}", enough, 40)


@check(seconds=240, alone=True)
def metrics_reach_the_collector(target):
    """The metrics reach the collector with what the gateway knows of the client. A collector that hangs or is down does not
    make clients stop."""
    topic, names = target.topic(), [target.name("java"), target.name("librdkafka")]
    target.java_consumer(topic, names[0])
    SteadyProducer(target, topic, names[1])
    collector = target.collector
    for name, software, prefix in (
        (names[0], "apache-kafka-java", "org.apache.kafka.consumer."), (names[1], "confluent-kafka-python", "org.apache.kafka.producer."),
    ):
        attributes, metrics = wait_for(f"metrics of {name} in the collector", lambda: collector.of_client(name), 60)[-1]
        wanted = {
            "client_id": name, "principal": "User:ANONYMOUS", "client_source_address": "127.0.0.1",
            "client_software_name": software, "listener": "PLAINTEXT", "service.name": name,
        }
        equal({key: attributes.get(key) for key in wanted}, wanted, "the attributes")
        expect(any(metric.startswith(prefix) for metric in metrics), f"unexpected metrics: {metrics}")
    for fail in (collector.hang, collector.stop):
        fail()
        wait_for_pushes(target, names, 5)
        collector.forget()
        collector.start()
        for name in names:
            wait_for(f"metrics of {name} after the collector is back", lambda: collector.of_client(name), 40)


@check(seconds=60)
def kafka_tool(target):
    """The tool that changes subscriptions."""

    def tool(*arguments):
        return java.run(TOOL, "--bootstrap-server", target.bootstrap, *arguments)

    name = target.name()
    tool("--alter", "--name", name, "--metrics", "a.,b.", "--interval", "60000", "--match", f"client_id={name}")
    expect(name in tool("--list").splitlines(), "the subscription is listed")
    described = tool("--describe", "--name", name)
    for line in ("interval.ms=60000", "metrics=a.,b.", f"match=client_id={name}"):
        expect(line in described, f"{line} is missing in {described}")
    tool("--delete", "--name", name)
    expect(name not in tool("--list"), "the subscription is deleted")


def gateways(server):
    """Returns the admin servers of all gateways."""
    if server.names() == ["standalone"]:
        return server.command[server.command.index("--admin") + 1]
    return ",".join(f"127.0.0.1:{server.base + 80 + n}" for n in range(server.counts["gateway"]))


def start(form, directory, collector):
    """Starts a server that requests all metrics."""
    server = servers.FORMS[form](BINARY, directory)
    server.settings.append(f"strom.otlp.metrics.endpoint=http://{collector.address}")
    server.start()
    subscription = ["--entity-type", "client-metrics", "--entity-name", "all", "--set", "metrics=*"]
    settings = Subscribed(server, collector, "setup")
    settings.strom("config", "alter", "-b", server.bootstrap, *subscription, "--set", f"interval.ms={INTERVAL_MS}")
    return server


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--form", choices=list(servers.FORMS), default="standalone")
    parser.add_argument("--dir", help="directory for data and logs, which is kept")
    parser.add_argument("--only", help="comma-separated names, or prefixes of names, of the checks to run")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="strom-client-metrics-") as folder:
        collector_server = Receiver()
        server = start(args.form, args.dir or folder, collector_server)
        try:
            results = run(lambda name: Subscribed(server, collector_server, name), 2, args.only)
        finally:
            server.stop()
    end(results)
