"""Upgrades a cluster whose mirrors the release with feature level 8 has created. They must continue in every state.

  RELEASED_STROM_BIN=PATH mirror_upgrade.py --form standalone|cluster|cluster3 [--dir DIR]

A promotion or a revert ends only once. So the release creates each mirror twice: one continues at feature level 8, and
the other one is left alone until level 9. There is no command to pause a mirror. A paused mirror lacks its properties
file, which also keeps its promotions and reverts from ending.
"""

import collections
import json
import os
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor

from checks import equal, expect, wait_for
from confluent_kafka.admin import AdminClient
from member import Member
from migration import (
    SECONDS,
    STATE_AFTER,
    Migration,
    create_topics,
    delete_topics,
    end_offset,
    eventually,
    expect_same,
    independent,
    main,
    numbered,
    open_transaction,
    read,
    send,
    transaction,
    values_of,
)

from harness import servers

# The mirror `copy` does not forward writes. Topics and groups are named after their mirror and their state at the upgrade.
MIRRORS = ("copy", "forward", "paused")
TOPICS = (
    "copy.mirroring", "copy.promoted", "copy.failed", "copy.deleted",
    "forward.mirroring", "forward.promoted", "forward.reverted", "forward.diverged", "forward.failed-over",
    "paused.copying", "paused.promoting", "paused.promoted", "paused.reverting", "paused.failing-over",
)
RUNNING_GROUPS = ("copy.running", "forward.running")
COPIED_BACK_GROUPS = ("forward.moved", "forward.moved-consumer", "forward.returned")
MOVED_GROUPS = ("copy.moved", *COPIED_BACK_GROUPS)
SETTINGS = [
    "auto.create.topics.enable=false", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=1",
]


def mirror_of(name):
    return name.split(".")[0]


def topic_of(group):
    return f"{mirror_of(group)}.mirroring"


def forwards_writes(name):
    return not mirror_of(name).endswith("copy")


def in_parallel(function, items):
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(function, items))


def records(server, topics):
    return {topic: found for (topic, _), found in read(server.bootstrap, [(topic, 0) for topic in topics]).items()}


def join(server, groups):
    protocols = {group: "consumer" if group.endswith("consumer") else "classic" for group in groups}
    return {group: Member(server.bootstrap, group, [topic_of(group)], group_protocol=protocols[group]) for group in groups}


class StromSource(servers.Standalone):
    def client_properties(self):
        return f"bootstrap.servers={self.bootstrap}\n"


class Upgrade(Migration):
    """The source runs the current binary all the time. Each topic has one partition."""

    prefix = "release: "

    def __init__(self, binary, form, directory):
        super().__init__(os.environ["RELEASED_STROM_BIN"], form, directory, StromSource(binary, directory / "source"))
        self.current_binary = binary
        self.source.settings += SETTINGS
        self.target.settings += SETTINGS
        self.levels = (8, 9)  # the steps use the mirrors of these levels
        self.states = {}  # topic -> its expected state
        self.values = collections.defaultdict(list)  # topic -> its expected values in the target
        self.detached = {}  # topic that is copied in neither direction -> its final records in the source
        self.positions = collections.Counter()  # group -> its expected offset
        self.running = {}  # group -> its member in the source
        self.before = {}  # server -> its records before the upgrade

    def named(self, *names):
        return [f"level{level}-{name}" for level in self.levels for name in names]

    def topics(self, *mirrors):
        return [topic for topic in self.states if mirror_of(topic) in self.named(*mirrors)]

    def mirrors(self):
        return {one["name"]: one for one in json.loads(self.strom("mirror", "describe", "--partitions", "-o", "json"))}

    def add_topics(self, topics):
        create_topics(self.source.bootstrap, dict.fromkeys(topics, (1, {})))
        self.states |= dict.fromkeys(topics, "MIRRORING")

    def wait_for_states(self, changes=None):
        """Waits until the mirrors have exactly the expected topics and states. `changes` maps states to their new topics."""
        self.states |= {topic: state for state, topics in (changes or {}).items() for topic in topics}

        def check():
            found = {one["topic"]: one["state"] for mirror in self.mirrors().values() for one in mirror["topics"]}
            equal(sorted(found.items() - self.states.items()), sorted(self.states.items() - found.items()), "states that differ")

        eventually(check)

    def change(self, verb, topics, ends=True):
        """Runs `promote`, `revert` or `failover`. With `ends=False`, the command must give up waiting."""
        options = ["--yes", "--wait", "2m" if ends else "1s"] + ["--force"] * (verb == "promote")

        def run(topic):
            output = self.strom("mirror", verb, mirror_of(topic), "--topics", topic, *options, good=ends)
            expect(ends or "the cluster is still" in output, output)

        in_parallel(run, topics)
        if ends:
            self.wait_for_states({STATE_AFTER.get(verb, "PROMOTED"): topics})

    def detach(self, topics):
        self.detached |= records(self.source, topics)

    def new_values(self, topic):
        values = numbered(f"{topic} from {len(self.values[topic])}:", 5)
        self.values[topic] += values
        return values

    def write(self, server, topics, idempotent=True):
        settings = {"enable.idempotence": idempotent}
        in_parallel(lambda topic: send(server.bootstrap, topic, self.new_values(topic), **settings), topics)

    def wait_for_records(self, topics):
        def check():
            here, there = records(self.target, topics), records(self.source, topics)
            for topic in topics:
                expect_same(values_of(here[topic]), self.values[topic], topic, "the producers have written")
                if topic in self.detached:
                    equal(there[topic], self.detached[topic], f"{topic} in the source")
                else:
                    expect_same(here[topic], there[topic], topic)

        eventually(check)

    def wait_for_end(self, topic):
        """Consumers see neither markers nor open transactions."""
        eventually(lambda: equal(end_offset(self.target, topic), end_offset(self.source, topic), f"the end of {topic}"))

    def exchange_records(self, topics):
        """Writes to each cluster that accepts records for a topic, and checks the records of both."""
        following = [topic for topic in topics if self.states[topic] == "MIRRORING"]
        promoted = [topic for topic in topics if self.states[topic] in ("PROMOTED", "DIVERGED")]
        self.write(self.source, following)
        self.write(self.target, promoted + [topic for topic in following if forwards_writes(topic)])
        self.wait_for_records(topics)

    def consume(self, members, leave=True):
        """Writes new records. Each member must read exactly those after its group's position, and then commits."""
        self.write(self.source, {topic_of(group) for group in members})
        for group, member in members.items():
            unread = self.values[topic_of(group)][self.positions[group] :]
            wait_for(f"{group} to read {unread[-1]}", lambda: unread[-1] in [one.value() for one in member.messages], SECONDS)
            equal([one.value() for one in member.messages], unread, f"the records of {group}")
            member.commit(member.messages[-1])
            member.messages.clear()
            self.positions[group] += len(unread)
        if leave:
            in_parallel(Member.leave, members.values())

    def wait_for_positions(self, server, groups):
        for group in groups:
            wanted = {(topic_of(group), 0): self.positions[group]}
            eventually(lambda: equal(self.offsets(server, group), wanted, f"the offsets of {group} at {server.bootstrap}"))

    def feature_level(self):
        features = json.loads(self.strom("features", "describe", "-o", "json"))["features"]
        return next(one["finalized"] for one in features if one["name"] == "strom.version")

    def mirrors_are_created(self):
        self.source.start()
        self.target.start()
        equal(self.feature_level(), 8, "the feature level of RELEASED_STROM_BIN")
        self.add_topics(self.named(*TOPICS))
        create_topics(self.source.bootstrap, dict.fromkeys(self.named("copy.excluded"), (1, {})))
        for mirror in self.named(*MIRRORS):
            shutil.copy(self.connection, self.connection.with_stem(mirror))
            names = ["--topics", rf"{mirror}\..*", "--exclude-topics", ".*excluded", "--groups", rf"{mirror}\..*"]
            self.strom("mirror", "create", mirror, *names, *["--forward-writes"] * forwards_writes(mirror))
        self.wait_for_states()
        self.exchange_records(self.topics(*MIRRORS))

    def topics_are_promoted_and_reverted(self):
        copied_back = self.named("forward.promoted", "forward.reverted", "paused.promoted", "paused.reverting")
        promoted = copied_back + self.named("copy.promoted", "copy.deleted", "forward.diverged")
        self.change("promote", promoted)
        self.change("failover", self.named("forward.failed-over"))
        self.detach(self.named("copy.promoted", "forward.failed-over"))
        # The reverse copy gives these batches its own producer ids, which the current version must recognize.
        self.write(self.target, copied_back + self.named("copy.promoted", "forward.failed-over"), idempotent=False)
        self.change("revert", self.named("forward.reverted"))
        for topic in self.named("forward.promoted"):
            transaction(self.target.bootstrap, topic, self.new_values(topic), commits=True)
        for topic in self.named("paused.failing-over"):
            equal(open_transaction(self.source.bootstrap, topic, topic, [b"open"]).flush(SECONDS), 0, "unwritten records")
        self.wait_for_records(self.topics(*MIRRORS))
        in_parallel(self.wait_for_end, self.named("forward.promoted", "paused.failing-over"))

    def mirrors_are_paused_and_topics_fail(self):
        for mirror in self.named("paused"):
            self.connection.with_stem(mirror).unlink()
        failed, diverged, deleted = self.named("copy.failed"), self.named("forward.diverged"), self.named("copy.deleted")
        delete_topics(self.source, failed)
        self.add_topics(failed)
        delete_topics(self.target, deleted)
        self.states = {topic: state for topic, state in self.states.items() if topic not in deleted}
        for topic in diverged:
            send(self.source.bootstrap, topic, [b"direct"])
        self.write(self.target, diverged)
        following = self.named("paused.copying", "paused.promoting", "paused.failing-over")
        self.wait_for_states({"FAILED": failed, "DIVERGED": diverged, "COPYING": following})
        self.detach(failed + diverged + self.named("paused.failing-over"))

    def promotions_and_reverts_begin(self):
        promoting, reverting = self.named("paused.promoting"), self.named("paused.reverting")
        self.write(self.source, promoting + self.named("paused.copying"))
        self.write(self.target, reverting + self.named("paused.promoted"))
        self.change("promote", promoting, ends=False)
        self.change("revert", reverting, ends=False)
        self.wait_for_states({"PROMOTING": promoting, "REVERTING": reverting})

    def groups_run_and_move(self):
        self.running = join(self.source, self.named(*RUNNING_GROUPS))
        self.consume(self.running, leave=False)
        self.consume(join(self.source, self.named(*MOVED_GROUPS)))
        self.consume(join(self.target, self.named(*MOVED_GROUPS)))
        self.wait_for_positions(self.source, self.named(*COPIED_BACK_GROUPS))
        self.consume(join(self.source, self.named("forward.returned")))
        self.wait_for_positions(self.target, self.named(*RUNNING_GROUPS))
        self.wait_for_records(self.topics("copy", "forward"))

    def the_binary_is_replaced_during_a_failover(self):
        """A leader ends a failover at once. So it stays unfinished only if the controller can run without brokers."""
        self.before = {server: records(server, self.states) for server in (self.source, self.target)}
        topics, brokers = self.named("paused.failing-over"), [name for name in self.target.names() if "broker" in name]
        for broker in brokers:
            self.target.kill(broker)
        self.change("failover", topics, ends=not brokers)
        if brokers:
            partitions = [one for mirror in self.mirrors().values() for one in mirror["partitions"]]
            equal([one["state"] for one in partitions if one["topic"] in topics], ["FAILING OVER"] * 2, "the states")
        self.states |= dict.fromkeys(topics, "PROMOTED")
        self.target.stop()
        self.binary = self.current_binary
        self.target.replace_binary(self.binary)
        self.target.start()
        equal(self.feature_level(), 8, "the feature level after the upgrade")
        self.levels, self.prefix = (8,), "level 8: "

    def states_and_records_are_unchanged(self):
        self.wait_for_states()
        for name, mirror in self.mirrors().items():
            equal((mirror["forwards_writes"], mirror["is_standby"]), (forwards_writes(name), False), f"the kind of {name}")

        def check():
            for server, before in self.before.items():
                for topic, found in records(server, self.topics(*MIRRORS)).items():
                    expect_same(found, before[topic], f"{topic} at {server.bootstrap}", "before the upgrade it had")

        eventually(check)

    def paused_mirrors_resume_and_finish_their_switches(self):
        for mirror in self.named("paused"):
            shutil.copy(self.connection, self.connection.with_stem(mirror))
        following = self.named("paused.copying", "paused.reverting")
        self.wait_for_states({"MIRRORING": following, "PROMOTED": self.named("paused.promoting")})
        self.wait_for_records(self.topics("paused"))

    def new_topics_and_records_are_copied(self):
        """The search that finds the new topics must leave out the excluded and the deleted one."""
        self.add_topics(self.named(*(f"{mirror}.new" for mirror in MIRRORS)))
        self.wait_for_states()
        self.exchange_records(self.topics(*MIRRORS))

    def offsets_are_copied_and_moved_groups_keep_theirs(self):
        running, moved = self.named(*RUNNING_GROUPS), self.named(*MOVED_GROUPS)
        self.consume({group: self.running[group] for group in running}, leave=False)
        self.wait_for_positions(self.target, running + moved)
        for mirror, count in zip(self.named("copy", "forward"), (1, 2)):
            eventually(lambda: equal(self.mirrors()[mirror]["groups"]["here"], count, f"the moved groups of {mirror}"))
        self.consume(join(self.target, moved))
        self.wait_for_positions(self.source, self.named(*COPIED_BACK_GROUPS))

    def a_running_group_moves(self):
        [group] = self.named("forward.running")
        members = join(self.target, [group])

        def is_held():
            equal(members[group].owned, set(), f"the partitions of {group} in the target")
            waiting = self.mirrors()[mirror_of(group)]["groups"]["waiting"]
            return any(one["group"] == group and "1 member at the source" in one["waits_for"] for one in waiting)

        wait_for(f"{group} to wait", is_held, SECONDS)
        in_parallel(Member.leave, [self.running.pop(name) for name in self.named(*RUNNING_GROUPS)])
        self.consume(members)

    def topics_are_promoted_reverted_and_failed_over(self):
        for topic, reason in zip(self.named("forward.diverged", "forward.failed-over"), ("has diverged", "has failed over")):
            refusal = self.strom("mirror", "revert", mirror_of(topic), "--topics", topic, "--yes", good=False)
            expect(reason in refusal, refusal)
        self.change("revert", self.named("forward.promoted", "paused.promoted"))
        self.change("promote", self.named("copy.mirroring", "forward.reverted"))
        self.change("failover", self.named("copy.failed"))
        self.detach(self.named("copy.mirroring"))
        # At level 9, this includes the mirrors that have continued at level 8.
        self.exchange_records([topic for topic in self.states if self.levels == (9,) or topic in self.topics(*MIRRORS)])

    @independent
    def mirrors_have_no_problems_and_store_the_source_id_from_level_9(self):
        admin = AdminClient({"bootstrap.servers": self.source.bootstrap})
        source_id = admin.list_topics(timeout=SECONDS).cluster_id if self.levels == (9,) else None

        def check():
            mirrors = self.mirrors()
            equal({one["source_cluster_id"] for one in mirrors.values()}, {source_id}, "the ids of the source")
            equal([one for name in self.named(*MIRRORS) for one in mirrors[name]["problems"]], [], "the problems")

        eventually(check)

    def the_feature_level_is_raised(self):
        self.strom("features", "upgrade", "--feature", "strom.version=9", "--yes")
        eventually(lambda: equal(self.feature_level(), 9, "the feature level"))
        self.levels, self.prefix = (9,), "level 9: "

    def the_highest_feature_level_is_set(self):
        self.strom("features", "upgrade", "--yes")
        eventually(lambda: expect(self.feature_level() > 9, "the feature level is still 9"))
        self.prefix = "highest level: "

    def all_mirrors_continue(self):
        self.wait_for_states()
        self.exchange_records(list(self.states))

    STEPS_OF_LEVEL = (
        states_and_records_are_unchanged, paused_mirrors_resume_and_finish_their_switches, new_topics_and_records_are_copied,
        offsets_are_copied_and_moved_groups_keep_theirs, a_running_group_moves, topics_are_promoted_reverted_and_failed_over,
        mirrors_have_no_problems_and_store_the_source_id_from_level_9,
    )
    STEPS = (
        mirrors_are_created, topics_are_promoted_and_reverted, mirrors_are_paused_and_topics_fail, promotions_and_reverts_begin,
        groups_run_and_move, the_binary_is_replaced_during_a_failover, *STEPS_OF_LEVEL, the_feature_level_is_raised, *STEPS_OF_LEVEL,
        the_highest_feature_level_is_set, all_mirrors_continue,
    )


if __name__ == "__main__":
    if not os.environ.get("RELEASED_STROM_BIN"):
        sys.exit("mirror_upgrade: RELEASED_STROM_BIN is not set. Run scripts/upgrade-test --only-mirrors, which builds the release.")
    main(__doc__, Upgrade)
