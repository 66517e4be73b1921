"""Creates a topic, deletes it while a client writes, restores it, and creates it again under the same name."""

import concurrent.futures
import time

from chaos.everything.backup import Backup, TopicRestore
from chaos.everything.client import FAILURES
from chaos.everything.ledger import Topic
from chaos.everything.log_checker import PartitionLog, check_logs
from chaos.everything.run import Workload
from chaos.everything.workloads.topics import TIERED

NAME = "recreated"


class Lifecycle(Workload):
    name, probability = "lifecycle", 0.5

    def start(self) -> None:
        self.run.spawn(self.name, self.repeat, self.run.calm)

    def repeat(self) -> None:
        run = self.run
        if "backups" in run.features:
            Backup(run).wait_for_point(0)
        while not run.calm.wait(2.0):
            config = self.rng.choice([{}, TIERED if "tiering" in run.features else {}, {"cleanup.policy": "compact"}])
            topic = Topic(NAME, 1, config, is_shared=False, may_be_compacted="cleanup.policy" in config)
            restore = TopicRestore(run, run.nodes, topic, NAME)
            # A restore whose command has failed can take effect after the deletion that followed it.
            run.create(topic, replaces=True)
            for _ in range(self.rng.randint(3, 15)):
                self.write(topic)
            logs = [PartitionLog(topic, 0, run.read(run.nodes, NAME, 1)[0])]
            for kind, text in check_logs(run.ledger, logs, time.time()):
                run.violation(f"safety.{kind}", text)
            topic.exists.end = time.time()
            with concurrent.futures.ThreadPoolExecutor(1) as pool:
                deletion = pool.submit(restore.delete)
                while not deletion.done():
                    self.write(topic)
            deleted_at = deletion.result()
            run.figures["topics_deleted"] += 1
            if "backups" in run.features:
                restore.after_deletion(deleted_at, time.time())
                restore.delete()

    def write(self, topic: Topic) -> None:
        record = self.run.ledger.add(topic, 0, b"key-%d" % self.rng.randrange(10), 100)
        try:
            record.acknowledge(self.run.client.produce(NAME, 0, record.id, record.key, record.value))
        except FAILURES:
            time.sleep(0.1)
        time.sleep(0.12)
