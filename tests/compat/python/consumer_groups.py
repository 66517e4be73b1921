"""Tests the consumer group protocol (group.protocol=consumer) with librdkafka, and the migration from classic groups."""

import signal
import time

from checks import check, equal, expect, main, wait_for
from confluent_kafka import ConsumerGroupState, ConsumerGroupType, KafkaError, TopicPartition
from member import Member, ProcessMember, balanced
from rebalances import Load, describe, fill, stable
from target import REQUEST_SECONDS, Target, kafka_error

NEW = {"group_protocol": "consumer"}


def joined(target, group, topics, **more):
    member = Member(target.bootstrap, group, topics, **NEW, **more)
    member.commit_on_revoke = True
    return member


def count_revoked(members, events):
    """Returns how many partitions each member has lost since it had the given number of events."""
    return [len(m.lost_partitions(n)) for m, n in zip(members, events)]


@check(seconds=120, quick=True)
def members_join_and_leave_without_stopping_the_others(target):
    topic, group = target.topic(partitions=6), target.name("group")
    load = Load(target, topic, 6)
    members = [joined(target, group, [topic])]
    balanced(members, [6])
    found = stable(target, group, 1)
    equal((found.type, found.partition_assignor), (ConsumerGroupType.CONSUMER, "uniform"), "type and assignor")
    for size, revoked in ((2, [3]), (3, [1, 1])):
        events = [len(m.events) for m in members]
        members.append(joined(target, group, [topic]))
        balanced(members, [6 // size] * size)
        equal(count_revoked(members, events), revoked, f"partitions revoked when member {size} joined")
    found = stable(target, group, 3)
    equal(sorted(len(m.assignment.topic_partitions) for m in found.members), [2, 2, 2], "partitions in the assignments")
    equal(sorted(len(m.target_assignment.topic_partitions) for m in found.members), [2, 2, 2], "partitions in the target assignments")
    left, remaining = members[1], [members[0], members[2]]
    events = [len(m.events) for m in remaining]
    left.leave()
    balanced(remaining, [3, 3], 20)
    equal(count_revoked(remaining, events), [0, 0], "partitions revoked when a member left")
    load.read_once(members)
    for member in remaining:
        member.leave()
    wait_for("the group to be empty", lambda: describe(target, group).state == ConsumerGroupState.EMPTY)


@check(seconds=150)
def a_killed_members_partitions_move(target):
    """The session timeout is 45 s by default, and clients cannot change it."""
    topic, group = target.topic(partitions=4), target.name("group")
    survivor = joined(target, group, [topic])
    other = ProcessMember(target.bootstrap, group, topic, **NEW)
    try:
        balanced([survivor, other], [2, 2])
        killed = time.monotonic()
        other.signal(signal.SIGKILL)
        wait_for("the surviving member to own all partitions", lambda: len(survivor.owned) == 4, 90)
        took = time.monotonic() - killed
        expect(took < 60, f"the partitions were reassigned after {took:.1f} s")
        equal(survivor.lost_partitions(), {p for k, ps in survivor.events if k == "revoked" for p in ps}, "partitions lost")
    finally:
        other.end()
    fill(target, topic, 5, 4)
    wait_for("20 messages", lambda: len(survivor.messages) == 20)
    survivor.leave()


@check(seconds=120, quick=True)
def a_pattern_is_resolved_by_the_server(target):
    target.topic("a-1", partitions=2)
    target.topic("b-1")
    member = joined(target, target.name("group"), [f"^{target.prefix}-a.*"])
    wait_for("the first topic", lambda: member.owned == {(target.name("a-1"), p) for p in (0, 1)})
    fill(target, target.topic("a-2"), 5, 1)
    wait_for("the second topic", lambda: (target.name("a-2"), 0) in member.owned and len(member.owned) == 3, 60)
    wait_for("the messages of the second topic", lambda: len(member.messages) == 5)
    member.leave()


@check()
def an_invalid_pattern_is_rejected(target):
    target.topic()
    member = joined(target, target.name("group"), [rf"^{target.prefix}(a)\1"])  # librdkafka does not validate the pattern
    found = wait_for("the member to get an error", lambda: member.errors)[0]
    expect("regular expression" in found.str(), f"the member's error is {found!r}")
    member.leave()


@check(seconds=90)
def a_static_member_returns_to_its_partitions(target):
    topic, group = target.topic(partitions=4), target.name("group")
    first, second = (joined(target, group, [topic], group_instance_id=name) for name in ("one", "two"))
    balanced([first, second], [2, 2])
    stable(target, group, 2)
    owned, events = set(first.owned), len(second.events)
    first.leave()
    again = joined(target, group, [topic], group_instance_id="one")
    wait_for("the partitions of the returned member", lambda: len(again.owned) == 2)
    equal(again.owned, owned, "the partitions after the restart")
    equal({m.group_instance_id for m in stable(target, group, 2).members}, {"one", "two"}, "instance ids in the description")
    equal(len(second.events), events, "rebalance events of the other member")
    duplicate = joined(target, group, [topic], group_instance_id="two")
    refused = wait_for("the second member with the same instance id to be rejected", lambda: duplicate.errors)[0]
    expect("The instance ID is still used by another member" in refused.str(), f"the member's error is {refused!r}")
    equal(len(second.owned), 2, "partitions of the first member with this instance id")
    for member in (duplicate, again, second):
        member.leave()


@check(seconds=90)
def the_range_assignor_assigns_equal_partition_numbers_together(target):
    topics = [target.topic(name, partitions=4) for name in ("left", "right")]
    group = target.name("group")
    members = [joined(target, group, topics, group_remote_assignor="range") for _ in range(2)]
    balanced(members, [4, 4])
    equal(stable(target, group, 2).partition_assignor, "range", "the assignor")
    for member in members:
        numbers = [{p for t, p in member.owned if t == topic} for topic in topics]
        equal(numbers[0], numbers[1], "partition numbers of the two topics")
        member.leave()


@check()
def an_unknown_assignor_is_rejected(target):
    member = joined(target, target.name("group"), [target.topic()], group_remote_assignor="none-such")
    found = wait_for("the member to get an error", lambda: member.errors)[0]
    expect("The assignor or its version range is not supported" in found.str(), f"the member's error is {found!r}")
    member.leave()


@check(seconds=90)
def more_partitions_and_topics_reach_the_members(target):
    from confluent_kafka.admin import NewPartitions

    topic, late, group = target.topic(partitions=1), target.name("late"), target.name("group")
    member = joined(target, group, [topic, late])
    wait_for("one partition", lambda: len(member.owned) == 1)
    target.admin.create_partitions([NewPartitions(topic, 3)])[topic].result(REQUEST_SECONDS)
    wait_for("three partitions", lambda: len(member.owned) == 3, 40)
    target.topic("late", partitions=2)
    wait_for("the partitions of the new topic", lambda: len(member.owned) == 5, 40)
    member.leave()


@check(seconds=90)
def commits_need_the_members_epoch(target):
    topic, group = target.topic(), target.name("group")
    fill(target, topic, 10, 1)
    member = joined(target, group, [topic])
    wait_for("10 messages", lambda: len(member.messages) == 10)
    member.commit(member.messages[5])
    offsets = [TopicPartition(topic, 0, 9)]
    non_member = target.consumer(group)
    error = kafka_error(lambda: non_member.commit(offsets=offsets, asynchronous=False))
    equal(error.code(), KafkaError.UNKNOWN_MEMBER_ID, "the commit of a client that is not a member")
    equal(non_member.committed([TopicPartition(topic, 0)], REQUEST_SECONDS)[0].offset, 6, "the committed offset")
    member.leave()


def is_interrupted_join(error):
    return error.code() == KafkaError.REBALANCE_IN_PROGRESS and error.str().startswith("JoinGroup")


def check_rolling_migration(target, strategy):
    """Restarts each member with the consumer protocol, and then with the classic one, under load. Kafka rejects the
    migration of groups that use librdkafka's cooperative-sticky assignor, because it stores its own data in the
    assignments. java_client tests the migration with the Java client's assignor."""
    topic, group = target.topic(partitions=6), target.name("group")
    load, all_members, old = Load(target, topic, 6), [], {"partition_assignment_strategy": strategy}

    def join(**how):
        all_members.append(Member(target.bootstrap, group, [topic], **how))
        all_members[-1].commit_on_revoke = True
        return all_members[-1]

    members = [join(**old) for _ in range(3)]
    balanced(members, [2, 2, 2])
    equal(stable(target, group, 3).type, ConsumerGroupType.CLASSIC, "the type before")
    for protocol, during, after in (
        (NEW, ConsumerGroupType.CONSUMER, ConsumerGroupType.CONSUMER),
        (old, ConsumerGroupType.CONSUMER, ConsumerGroupType.CLASSIC),
    ):
        for n in range(3):
            members[n].leave()
            members[n] = join(**protocol)
            balanced(members, [2, 2, 2], 60)
            wanted = after if n == 2 else during
            wait_for(f"the type {wanted.name}", lambda: describe(target, group).type == wanted)
    # A change of the protocol interrupts waiting joins, as in Kafka. librdkafka reports this, and joins again.
    for member in all_members:
        member.errors = [error for error in member.errors if not is_interrupted_join(error)]
    load.read_once(all_members)
    for member in members:
        member.leave()


@check(seconds=180, quick=True)
def groups_migrate_from_range_to_the_consumer_protocol_and_back(target):
    check_rolling_migration(target, "range")


@check(seconds=180)
def groups_migrate_from_roundrobin_to_the_consumer_protocol_and_back(target):
    check_rolling_migration(target, "roundrobin")


@check(seconds=120)
def ten_members_share_100_partitions(target):
    topic, group = target.topic(partitions=100), target.name("group")
    members = [joined(target, group, [topic]) for _ in range(10)]
    balanced(members, [10] * 10, 60)
    for member in members[5:]:
        member.leave()
    balanced(members[:5], [20] * 5, 60)
    for member in members[:5]:
        member.leave()


if __name__ == "__main__":
    main(Target, __doc__, jobs=6)
