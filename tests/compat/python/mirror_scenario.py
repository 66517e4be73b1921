"""Scenarios of mirrors: functions that get their own Kafka and Strom, so that each of them can run alone."""

import contextlib
import functools
import time

from checks import equal, wait_for
from kafka_server import KafkaServer
from migration import MIRROR, SECONDS, Migration, values_of
from mirror_clients import Clients

# Instances of Kafka Streams do not leave their group when they stop. The default session lasts 45 s.
SETTINGS = {
    "group.streams.min.session.timeout.ms": 10000, "group.streams.session.timeout.ms": 10000,
    "group.streams.min.heartbeat.interval.ms": 1000, "group.streams.heartbeat.interval.ms": 1000,
}
SHARE_STATE = {
    f"share.coordinator.state.topic.{name}": 1 for name in ("replication.factor", "min.isr", "num.partitions")
}


def scenario(**options):
    """Turns a function that takes a Scenario into an argument for `migration.main`. `options` are for KafkaServer."""

    def declare(function):
        create = functools.partial(Scenario, function, options)
        create.name = function.__name__
        return create

    return declare


def watch(seconds, check):
    """Repeats a check for this time, to show that something does not happen."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        check()
        time.sleep(0.2)


class Scenario(Migration):
    """Both servers run when the function begins. It adds the programs that it starts to `cleanup`."""

    def __init__(self, function, options, binary, form, directory):
        super().__init__(binary, form, directory, KafkaServer(directory / "kafka", **SETTINGS, **SHARE_STATE, **options))
        self.target.settings += [f"{name}={value}" for name, value in SETTINGS.items()]
        self.cleanup = contextlib.ExitStack()

        @functools.wraps(function)
        def step(_):
            self.source.start()
            self.target.start()
            function(self)

        self.STEPS = (step,)

    def close(self):
        try:
            self.cleanup.close()
        finally:
            super().close()

    def clients(self, topics, groups, rate):
        clients = Clients(self.directory / "-".join(["clients", *topics]), topics, groups, rate)
        self.cleanup.callback(clients.close)
        return clients

    def create_mirror(self, topics, *options):
        self.strom("mirror", "create", MIRROR, *options)
        self.wait_for_topics(topics, state="MIRRORING")

    def state(self, topic):
        return self.described()[1].get(topic, {}).get("state")

    def expect_values(self, topic, wanted):
        equal(values_of(self.same_records([(topic, 0)])[topic, 0]), wanted, f"the values of {topic}")

    def wait_until_held(self, group, check):
        """Waits until Strom holds back members of the group. `check` fails if they have begun."""

        def is_held():
            check()
            return any(one["group"] == group for one in self.described()[0]["groups"]["waiting"])

        wait_for(f"{group} to wait", is_held, SECONDS)

    def wait_for_offsets(self, group, origin, copy):
        """Waits until one cluster has reached the offsets that the group has in the other one."""

        def are_copied():
            wanted, found = self.offsets(origin, group), self.offsets(copy, group)
            return wanted and all(found.get(place, 0) >= offset for place, offset in wanted.items())

        wait_for(f"the offsets of {group} at {copy.bootstrap}", are_copied, SECONDS)
