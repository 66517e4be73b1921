"""An application that counts the records of a mirrored partition, keeps the counts in a changelog, and moves like any group.

As in Kafka Streams, an instance restores its state from the changelog, and commits offsets after it has written the state.
"""

from typing import Any

from chaos.everything.ledger import Topic
from chaos.everything.mirror_checker import Count, Stay, check_count
from chaos.everything.workloads.mirror import Application, Mirror
from chaos.everything.workloads.mirror_group import Instance, MovingGroup
from chaos.everything.workloads.mirror_producers import IdempotentWriter

GROUP = "counting"
CHANGELOG = f"{GROUP}-counts-changelog"
# A record is counted in the partition of the changelog that its offset selects. So the state is on all brokers.
STORES = 3


class CountingInstance(Instance):
    """A repeated record is not counted again."""

    group = GROUP

    def __init__(self, mirror: Mirror, protocol: dict[str, object], stay: Stay) -> None:
        self.changelog: Topic = next(topic for topic in mirror.all_topics() if topic.name == CHANGELOG)
        self.counts: dict[int, Count] = {}
        self.writer = IdempotentWriter(mirror, stay.side)
        super().__init__(mirror, protocol, stay)

    def topics(self) -> list[Topic]:
        return [topic for topic in self.mirror.topics if topic.partitions == 1]

    def process(self, messages: list[Any]) -> None:
        changed = set()
        for message in messages:
            partition = message.offset() % STORES
            self.mirror.wait(f"{GROUP} restores its state", lambda: partition in self.counts or self.restore(partition))
            if message.offset() >= self.counts[partition].end:
                self.counts[partition] = Count(self.counts[partition].records + 1, message.offset() + 1)
                changed.add(partition)
        waiting = {record: write for n in sorted(changed) for record, write in self.writer.add(self.changelog, n, 1).items()}
        for record in waiting:
            record.prefix = self.counts[record.partition].encode()
        self.writer.write(waiting)

    def restore(self, partition: int) -> bool:
        leader = self.mirror.cluster(self.stay.side).leader(CHANGELOG, partition)
        self.counts[partition] = Count.last_of(leader.read(CHANGELOG, partition))
        return True


class StatefulApplication(MovingGroup):
    """A failover gives up the last records of each partition, so the state may not match the offsets afterwards."""

    name, needs, gives_way_to, probability = "mirror-application", ("mirror", "mirror-forwarding"), ("mirror-failover",), 0.7
    instance_type = CountingInstance
    # An instance in the source would write to a changelog that may be promoted.
    may_stray = False

    def prepare(self) -> None:
        super().prepare()
        mirror = self.mirror
        mirror.create(CHANGELOG, STORES, min_in_sync=1, is_compacted=True)
        mirror.companions.append(CHANGELOG)
        mirror.groups.append(GROUP)

    def new_application(self) -> Application:
        """It writes to the source, so it leaves that cluster before a promotion."""
        self.mirror.producers.append(application := Application())
        return application

    def finish(self) -> None:
        super().check()

    def check(self) -> None:
        run, (topic,) = self.run, self.instance.topics()
        offsets = [entry.offset for entry in run.read(run.nodes, topic.name, 1)[0].entries]
        end = max((offset + 1 for stay in self.stays for _, _, offset, _ in stay.received), default=0)
        for n, changelog in run.read(run.nodes, CHANGELOG, STORES).items():
            counted = [offset for offset in offsets if offset % STORES == n]
            run.report("mirror", check_count(Count.last_of(changelog), counted, end), f"{CHANGELOG}-{n}: ")
