"""Follows docs/from-kafka/moving-a-cluster.md with sources that require a login and grant only the documented permissions: 50 topics and
10 groups from the current Kafka, and a few from older versions.

  mirror_sources.py --form standalone|cluster|cluster3 [--dir DIR]
"""

import contextlib
import functools
import json

from checks import equal, wait_for
from confluent_kafka.admin import AclOperation, ResourceType
from kafka_server import CURRENT, OLDER, KafkaServer
from migration import (
    MIRROR,
    SECONDS,
    Migration,
    create_topics,
    delete_records,
    main,
    messages,
    numbered,
    read,
    send,
    transaction,
    values_of,
)
from mirror_clients import Clients, LibrdkafkaReader

TOPICS_PER_GROUP = 5
# Records per second in each topic.
RATE = 4
LEDGER = "ledger"


def permissions(version):
    """Returns what the mirror's user needs at the source."""
    op = AclOperation
    return {
        (ResourceType.TOPIC, "*"): [op.READ, op.WRITE, op.DELETE, op.DESCRIBE, op.DESCRIBE_CONFIGS],
        (ResourceType.GROUP, "*"): [op.READ, op.DESCRIBE, op.DESCRIBE_CONFIGS],
        (ResourceType.TRANSACTIONAL_ID, "*"): [op.DESCRIBE],
        # This client calls the cluster BROKER. The permission is for WriteTxnMarkers.
        (ResourceType.BROKER, "kafka-cluster"): [op.CLUSTER_ACTION if version.startswith("2.") else op.ALTER],
    }


class Move(Migration):
    """Each group reads its own topics, which producers write to all the time. One more topic gets transactions."""

    def __init__(self, version, group_count, binary, form, directory):
        super().__init__(binary, form, directory, KafkaServer(directory / "kafka", version, secured=True))
        self.prefix = f"kafka_{version.replace('.', '_')}_"
        # Only one migration waits for a minute after the last direct write.
        self.force = [] if version == CURRENT else ["--force"]
        protocols = ["classic", "consumer"] if version == CURRENT else ["classic"]
        groups = {
            f"app-{n}": (LibrdkafkaReader, protocols[n % len(protocols)], [f"app-{n}-{t}" for t in range(TOPICS_PER_GROUP)])
            for n in range(group_count)
        }
        topics = {topic: 1 + n % 3 for *_, names in groups.values() for n, topic in enumerate(names)}
        self.clients = Clients(directory / "clients", topics, groups, RATE)
        self.topics, self.ledger = topics | {LEDGER: 1}, []

    def close(self):
        self.clients.close()
        super().close()

    def write_transactions(self, server):
        for commits in (True, False, True):
            values = numbered(f"{len(self.ledger)} {commits}", 20)
            transaction(server.bootstrap, LEDGER, values, commits)
            self.ledger += values if commits else []

    def expect_no_problems(self):
        """Some problems end by themselves, such as a missing topic for offsets in a new cluster."""
        with contextlib.suppress(AssertionError):
            wait_for("the end of all problems", lambda: not self.described()[0]["problems"], SECONDS)
        equal(self.described()[0]["problems"], [], "the problems")

    def clients_run_at_the_source(self):
        self.source.start()
        self.source.create_user(permissions(self.source.version))
        create_topics(self.source.bootstrap, {topic: (partitions, {}) for topic, partitions in self.topics.items()})
        self.write_transactions(self.source)
        self.clients.start_producers(self.source)
        self.clients.start_readers(self.source)
        self.clients.wait_for_readers()

    def plan(self):
        self.target.start()
        plan = json.loads(self.strom("mirror", "plan", MIRROR, "--source-config", self.connection, "-o", "json"))
        planned = {topic["topic"]: (topic["partitions"], topic["problem"]) for topic in plan["topics"]}
        equal(planned, {topic: (partitions, None) for topic, partitions in self.topics.items()}, "the planned topics")
        equal(plan["groups"], len(self.clients.groups), "the number of groups")

    def create(self):
        self.strom("mirror", "create", MIRROR, "--forward-writes")
        self.wait_for_topics(self.topics, state="MIRRORING")
        self.expect_no_problems()

    def move_producers_and_groups(self):
        self.clients.stop_producers()
        self.clients.start_producers(self.target)
        self.clients.stop_readers()
        self.clients.start_readers(self.target)
        self.clients.wait_for_all()
        wait_for("all groups", lambda: self.described()[0]["groups"]["here"] == len(self.clients.groups), SECONDS)
        self.check()

    def promote_all(self):
        self.promote_after_direct_writes("--all", *self.force)
        self.wait_for_topics(self.topics, state="PROMOTED")
        self.clients.wait_for_all()

    def revert_and_promote_again(self):
        reverted = [next(iter(self.clients.topics)), LEDGER]
        self.write_transactions(self.target)
        self.switch("revert", reverted)
        self.wait_for_topics(self.topics.keys() - reverted, state="PROMOTED")
        self.clients.wait_for_all()
        send(self.target.bootstrap, LEDGER, [b"forwarded"])
        self.ledger.append(b"forwarded")
        equal(values_of(self.same_records([(LEDGER, 0)])[LEDGER, 0]), self.ledger, "the committed values")
        self.check("--topics", ",".join(reverted))
        delete_records(self.target, LEDGER, 5)
        del self.ledger[:5]
        equal(values_of(messages(self.source.bootstrap, LEDGER)), self.ledger, "the remaining values at the source")
        self.switch("promote", reverted, *self.force)
        self.clients.wait_for_all()

    def both_clusters_have_all_records_and_offsets(self):
        self.clients.stop_producers()
        self.wait_for_topics(self.topics, state="PROMOTED", lag_records=0)
        self.clients.verify(self.same_records(self.clients.places))
        self.clients.stop_readers()
        self.clients.wait_until_committed(self.source)
        self.expect_no_problems()

    def delete(self):
        self.clients.start_readers(self.target)
        self.clients.start_producers(self.target)
        self.strom("mirror", "delete", MIRROR, "--yes")
        self.source.kill()
        self.write_transactions(self.target)
        self.clients.wait_for_all()
        self.clients.stop_producers()
        self.clients.verify(read(self.target.bootstrap, self.clients.places))
        self.clients.expect_no_repeated_reads()
        equal(values_of(messages(self.target.bootstrap, LEDGER)), self.ledger, "the committed values")

    STEPS = (
        clients_run_at_the_source, plan, create, move_producers_and_groups, promote_all, revert_and_promote_again,
        both_clusters_have_all_records_and_offsets, delete,
    )


if __name__ == "__main__":
    main(__doc__, functools.partial(Move, CURRENT, 10), *(functools.partial(Move, version, 1) for version in OLDER))
