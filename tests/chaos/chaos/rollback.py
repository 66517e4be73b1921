"""Returns from the last feature level to the release with level 7, with a share group and a Kafka Streams application. Both need
level 8, and must continue where they were."""

import os

from checks import equal, wait_for
from share_groups import EXPLICIT, commit, joined, poll, share_group
from streams import WordCounts, wait_until_empty
from target import Target

from chaos.cluster import ROLES
from chaos.scenarios import NODES
from harness import tools
from harness.results import Missing

# The first level with these groups.
LEVEL = 8
JOBS = 100


class ClusterTarget(Target):
    replication_factor = 3


class Jobs:
    """A share group that must get each record once."""

    def __init__(self, target):
        self.target, self.topic, self.group = target, target.topic("jobs"), share_group(target)
        self.written = self.finished = 0

    def write(self):
        self.target.send_ok(self.topic, [str(self.written + n) for n in range(JOBS)])
        self.written += JOBS

    def finish(self):
        """Reads and accepts all records that are left."""
        consumer, values = joined(self.target, self.group, self.topic, **EXPLICIT), []

        def is_complete():
            messages = poll(consumer)
            for message in messages:
                consumer.acknowledge(message)
                values.append(int(message.value()))
            if messages:
                commit(consumer)
            return len(values) >= self.written - self.finished

        wait_for("the jobs", is_complete, 60)
        consumer.close()
        equal(sorted(values), list(range(self.finished, self.written)), "the jobs since the last time")
        self.finished = self.written


def has_java_programs(context):
    """Builds the programs of tests/compat if necessary."""
    try:
        tools.build_java()
    except Missing as missing:
        if missing.is_failure:
            raise
        context.log(f"Kafka Streams is not tested, {missing}")
        return False
    return True


def go_back(context, cluster, restart, set_level):
    """`restart` replaces the processes with another binary, one by one, and `set_level` changes the feature level."""
    target = ClusterTarget(cluster.bootstrap, "rollback")
    jobs, words = Jobs(target), None
    try:
        jobs.write()
        set_level(LEVEL)
        jobs.finish()
        jobs.write()
        if has_java_programs(context):
            words = WordCounts(target, "streams")
            for instance in words.instances:
                instance.stop()
            wait_until_empty(target, "streams")
        set_level(LEVEL - 1)
        if words:
            for instance in words.instances:
                instance.restart(protocol="classic")
            words.wait_until_running()
        if "PREVIOUS_STROM_BIN" in os.environ:
            backwards = sorted(NODES, key=lambda node: list(ROLES)[::-1].index(node[0]))
            restart("the previous version", os.environ["PREVIOUS_STROM_BIN"], backwards, LEVEL - 1)
            if words:
                words.progress()
            restart("this version again", cluster.binary, NODES, LEVEL - 1)
        set_level(LEVEL)
        jobs.write()
        jobs.finish()
        if words:
            words.finish()
    finally:
        target.close()
