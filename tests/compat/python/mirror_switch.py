"""Promotes and reverts topics of a real Kafka cluster while clients write and read, and while processes are killed.

  mirror_switch.py --form standalone|cluster|cluster3 [--dir DIR] [--only STEP,...]
"""

import contextlib
import random
import subprocess
import sys
import time

from checks import equal, expect, wait_for
from confluent_kafka.admin import AdminClient
from kafka_server import KafkaServer
from migration import (
    CODECS,
    COMMAND_SECONDS,
    COMPACTION,
    DIRECT_WRITES,
    MIRROR,
    SECONDS,
    STATE_AFTER,
    Migration,
    create_topics,
    delete_records,
    end_offset,
    expect_same,
    independent,
    main,
    messages,
    numbered,
    open_transaction,
    read,
    send,
    start_offset,
    transaction,
    values_of,
)
from mirror_clients import Clients, JavaReader, LibrdkafkaReader

ORDERS, PAYMENTS, STRANDED = "orders", "payments", "stranded"
COMPRESSED, TRANSACTIONAL, COMPACTED, APPEND_TIME, TRIMMED = "compressed", "transactional", "compacted", "append-time", "trimmed"
BUSY, IDLE = "diverged-busy", "diverged-idle"
LOADED = {ORDERS: 3, PAYMENTS: 2}
TOPICS = {
    **{name: (partitions, {}) for name, partitions in LOADED.items()},
    **{name: (1, {}) for name in (COMPRESSED, TRANSACTIONAL, TRIMMED, BUSY, IDLE)},
    STRANDED: (3, {}),
    COMPACTED: (1, COMPACTION),
    APPEND_TIME: (1, {"message.timestamp.type": "LogAppendTime"}),
}
GROUPS = {
    f"{library}-{protocol}": (reader, protocol, list(LOADED))
    for library, reader in (("java", JavaReader), ("librdkafka", LibrdkafkaReader))
    for protocol in ("classic", "consumer")
}
# Records per second of each producer.
RATE = 60
ROUNDS = 3
KAFKA = "kafka"


class Switch(Migration):
    def __init__(self, binary, form, directory):
        super().__init__(binary, form, directory, KafkaServer(directory / "kafka", log_cleaner_backoff_ms=500))
        self.target.settings.append("log.cleaner.backoff.ms=500")
        self.clients = Clients(directory / "clients", LOADED, GROUPS, RATE, all_libraries=True)

    def close(self):
        self.clients.close()
        super().close()

    def clients_run_at_the_source(self):
        self.source.start()
        create_topics(self.source.bootstrap, TOPICS)
        self.target.start()
        self.clients.start_readers(self.source)
        self.clients.start_producers(self.source)
        self.strom("mirror", "create", MIRROR, "--forward-writes")
        self.wait_for_topics(TOPICS, state="MIRRORING")
        self.clients.wait_for_all()

    def direct_writes_prevent_the_promotion(self):
        refused = self.strom("mirror", "promote", MIRROR, "--topics", ORDERS, "--yes", good=False)
        expect(DIRECT_WRITES in refused, refused)
        equal(self.described()[1][ORDERS]["state"], "MIRRORING", "the state")

    def clients_move(self):
        self.clients.stop_producers()
        self.clients.start_producers(self.target)
        self.clients.wait_for_readers()
        self.clients.start_readers(self.target)
        waiting = lambda: {group["group"] for group in self.described()[0]["groups"]["waiting"]}  # noqa: E731
        wait_for("all groups to wait", lambda: waiting() == set(GROUPS), SECONDS)
        self.clients.stop_readers()
        self.clients.wait_for_all()
        self.clients.expect_no_repeated_reads()

    def revert_and_check(self, topic):
        self.switch("revert", [topic])
        self.check("--topics", topic)
        equal(end_offset(self.target, topic), end_offset(self.source, topic), f"the end of {topic}")

    def expect_values(self, topic, wanted):
        equal(values_of(self.same_records([(topic, 0)])[topic, 0]), wanted, f"the values of {topic}")

    @independent
    def all_codecs_are_forwarded_and_copied_back(self):
        written = []

        def write(phase):
            for codec in CODECS:
                for settings in ({"enable.idempotence": True}, {"enable.idempotence": False, "acks": 1}):
                    values = numbered(f"{phase} {codec} {len(written)}", 100)
                    send(self.target.bootstrap, COMPRESSED, values, key=lambda value: value[-2:], **{"compression.type": codec}, **settings)
                    written.extend(values)

        write("forwarded")
        self.expect_values(COMPRESSED, written)
        self.switch("promote", [COMPRESSED])
        write("promoted")
        self.revert_and_check(COMPRESSED)
        write("reverted")
        self.expect_values(COMPRESSED, written)

    @independent
    def transactions_wait_for_the_promotion_and_are_copied_back(self):
        here, committed = self.target.bootstrap, []
        for turn in range(2):
            before, early = end_offset(self.source, TRANSACTIONAL), numbered(f"early {turn}", 20)
            producer = open_transaction(here, "early", TRANSACTIONAL, early)
            equal(producer.flush(2), len(early), "records that wait for the promotion")
            equal(end_offset(self.source, TRANSACTIONAL), before, "the end at the source")
            self.switch("promote", [TRANSACTIONAL])
            producer.commit_transaction(SECONDS)
            # Plain and committed records lie between those of a transaction that is aborted later.
            aborted = open_transaction(here, "aborted", TRANSACTIONAL, numbered("aborted", 30))
            aborted.flush(SECONDS)
            plain, inner = numbered(f"plain {turn}", 10), numbered(f"inner {turn}", 10)
            send(here, TRANSACTIONAL, plain)
            transaction(here, TRANSACTIONAL, inner, commits=True)
            aborted.produce(TRANSACTIONAL, b"aborted", partition=0)
            aborted.flush(SECONDS)
            aborted.abort_transaction(SECONDS)
            transaction(here, TRANSACTIONAL, numbered("aborted last", 200), commits=False)
            self.revert_and_check(TRANSACTIONAL)
            send(here, TRANSACTIONAL, [b"forwarded"])
            committed += [*early, *plain, *inner, b"forwarded"]
            self.expect_values(TRANSACTIONAL, committed)
        uncommitted = messages(self.source.bootstrap, TRANSACTIONAL, isolation="read_uncommitted")
        equal(values_of(uncommitted), committed, "all records of the source")

    @independent
    def a_compacted_topic_is_copied_back(self):
        here = self.target.bootstrap
        send(here, COMPACTED, [b"kept", b"deleted"], key=lambda value: value)
        self.switch("promote", [COMPACTED])
        send(here, COMPACTED, [None], key=lambda _: b"deleted")

        def has_gaps():
            send(here, COMPACTED, [b"%d" % n for n in range(100)], key=lambda value: value[:1])
            return len(messages(here, COMPACTED)) < end_offset(self.target, COMPACTED) - 100

        wait_for("compaction", has_gaps, SECONDS)
        self.revert_and_check(COMPACTED)
        send(here, COMPACTED, [b"reverted"], key=lambda value: value)
        # Each cluster runs its own cleaner.
        ours, theirs = ({one.key: one for one in messages(server.bootstrap, COMPACTED)} for server in (self.target, self.source))
        expect_same(sorted(ours.values()), sorted(theirs.values()), COMPACTED)
        wanted = {b"kept": b"kept", b"deleted": None, b"reverted": b"reverted", b"0": b"0"} | {b"%d" % n: b"%d9" % n for n in range(1, 10)}
        equal({key: one.value for key, one in ours.items()}, wanted, "the last values")

    @independent
    def records_with_log_append_time_are_copied_back(self):
        forwarded, promoted, reverted = (numbered(phase, 50) for phase in ("forwarded", "promoted", "reverted"))
        send(self.target.bootstrap, APPEND_TIME, forwarded)
        self.switch("promote", [APPEND_TIME])
        send(self.target.bootstrap, APPEND_TIME, promoted)
        self.revert_and_check(APPEND_TIME)
        send(self.target.bootstrap, APPEND_TIME, reverted)

        def comparable(server):
            """The source gives its own time to records that are copied back. The timestamp's type remains."""
            found = messages(server.bootstrap, APPEND_TIME)
            return [one._replace(timestamp=one.timestamp[0]) if one.value in promoted else one for one in found]

        ours = comparable(self.target)
        expect_same(ours, comparable(self.source), APPEND_TIME)
        equal(values_of(ours), forwarded + promoted + reverted, "the values")

    @independent
    def records_are_deleted_in_both_clusters(self):
        values = numbered("record", 200)
        send(self.target.bootstrap, TRIMMED, values[:100])
        delete_records(self.target, TRIMMED, 40)
        equal(start_offset(self.source, TRIMMED), 40, "the start at the source")
        wait_for("the start of the copy", lambda: start_offset(self.target, TRIMMED) == 40, SECONDS)
        self.expect_values(TRIMMED, values[40:100])
        self.switch("promote", [TRIMMED])
        send(self.target.bootstrap, TRIMMED, values[100:])
        delete_records(self.target, TRIMMED, 150)
        self.revert_and_check(TRIMMED)
        equal(start_offset(self.target, TRIMMED), 150, "the start after the revert")
        remaining = [one for one in messages(self.source.bootstrap, TRIMMED) if one.offset >= 150]
        expect_same(messages(self.target.bootstrap, TRIMMED), remaining, TRIMMED)
        delete_records(self.target, TRIMMED, 160)
        wait_for("the start of the copy", lambda: start_offset(self.target, TRIMMED) == 160, SECONDS)
        self.expect_values(TRIMMED, values[160:])

    @independent
    def a_direct_write_after_the_promotion_ends_the_way_back(self):
        self.switch("promote", [BUSY, IDLE])
        for topic in (BUSY, IDLE):
            send(self.target.bootstrap, topic, [b"first"])
            wait_for("the record at the source", lambda: end_offset(self.source, topic) == 1, SECONDS)
            send(self.source.bootstrap, topic, [b"direct"])
        send(self.target.bootstrap, BUSY, [b"second"])
        self.wait_for_topics([BUSY, IDLE], state="DIVERGED")
        for topic, values in ((BUSY, [b"first", b"second"]), (IDLE, [b"first"])):
            refused = self.strom("mirror", "revert", MIRROR, "--topics", topic, "--yes", good=False)
            expect(topic in refused and "source" in refused, f"revert gives no reason: {refused}")
            send(self.target.bootstrap, topic, [b"last"])
            equal(values_of(messages(self.target.bootstrap, topic)), [*values, b"last"], f"the values of {topic}")
            equal(self.described()[1][topic]["state"], "DIVERGED", f"the state of {topic}")

    def forwarded_writes_allow_the_promotion(self):
        self.promote_after_direct_writes("--topics", ORDERS)
        self.wait_for_topics([ORDERS], state="PROMOTED")
        self.clients.wait_for_all()

    def applications_go_back_and_return(self):
        """Their groups read a promoted topic and one that forwards."""
        self.clients.stop_readers()
        self.clients.wait_until_committed(self.source)
        self.clients.start_readers(self.source)
        self.clients.wait_for_readers()
        self.clients.stop_readers()
        self.clients.start_readers(self.target)
        self.clients.wait_for_readers()
        self.clients.expect_no_repeated_reads()
        self.switch("revert", [ORDERS])
        self.clients.wait_for_all()

    def verify(self, clients, since, what):
        """Stops the producers, and checks all that the clients have seen."""
        pauses = ", ".join(f"{client} {seconds:.2f} s" for client, seconds in clients.longest_pauses(since).items())
        print(f"  note  longest pauses {what}: {pauses}", flush=True)
        clients.stop_producers()
        clients.verify(self.same_records(clients.places))
        self.check("--topics", ",".join(clients.topics))

    @independent
    def switches_under_load(self):
        since = self.clients.mark()
        for _ in range(ROUNDS):
            for verb in ("promote", "revert"):
                self.switch(verb, LOADED)
                self.clients.wait_for_all()
        self.verify(self.clients, since, f"in {2 * ROUNDS} switches")
        self.clients.expect_no_repeated_reads()

    def leader(self):
        """Returns the name of the process that leads the first partition under load."""
        if len(self.target.names()) == 1:
            return self.target.names()[0]
        admin = AdminClient({"bootstrap.servers": self.target.bootstrap})
        leader = lambda: admin.list_topics(ORDERS, SECONDS).topics[ORDERS].partitions[0].leader  # noqa: E731
        return wait_for("a leader", lambda: (found := leader()) >= 0 and f"broker-{found}", SECONDS)

    def restart(self, victim):
        """Kills the source or a process of Strom with SIGKILL, and starts it again."""
        print(f"{time.strftime('%H:%M:%S')} killing {victim}", file=sys.stderr, flush=True)
        if victim == KAFKA:
            self.source.kill()
            self.source.start()
        else:
            self.target.kill(victim)
            self.target.start(victim)

    def switch_and_kill(self, verb, victim):
        command = self.command("mirror", verb, MIRROR, "--topics", ",".join(LOADED), "--yes", "--wait", "2m")
        if verb == "promote":
            # Otherwise, the kill would come while the command still waits for a new leader to observe the source.
            dry_run = ("mirror", verb, MIRROR, "--topics", ",".join(LOADED), "--dry-run")
            wait_for("a minute without direct writes", lambda: self.attempt(*dry_run).returncode == 0, SECONDS)
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
            # The command lists the topics just before it changes them.
            output = ""
            while "TOPIC" not in output and (line := process.stdout.readline()):
                output += line
            time.sleep(random.uniform(0, 0.1))
            self.restart(victim)
            output += process.communicate(timeout=COMMAND_SECONDS)[0]
        if process.returncode:
            expect(victim == "standalone" and DIRECT_WRITES not in output, f"{verb} failed after {victim} was killed: {output}")
            self.switch(verb, LOADED)
        self.wait_for_topics(LOADED, state=STATE_AFTER[verb])
        self.clients.wait_for_all()

    @independent
    def switches_with_kills(self):
        if not self.clients.loads:
            self.clients.start_producers(self.target)
        since = self.clients.mark()
        for verb, kills_kafka in (("promote", False), ("revert", True), ("promote", True), ("revert", False)):
            self.switch_and_kill(verb, KAFKA if kills_kafka else self.leader())
        for verb in ("promote", "revert"):
            self.restart(self.leader())
            self.restart(KAFKA)
            self.switch(verb, LOADED)
            self.clients.wait_for_all()
        self.verify(self.clients, since, "with kills")

    @independent
    def a_failover_keeps_all_acknowledged_records(self):
        clients = Clients(self.directory / STRANDED, {STRANDED: TOPICS[STRANDED][0]}, {}, 5 * RATE, all_libraries=True)
        with contextlib.closing(clients):
            clients.start_producers(self.target)
            self.source.kill()
            self.strom("mirror", "failover", MIRROR, "--all", "--yes")
            clients.wait_for_producers()
            clients.stop_producers()
            clients.verify(read(self.target.bootstrap, clients.places))

    # The steps with other topics run in the minute that has to pass after the last direct write.
    STEPS = (
        clients_run_at_the_source, direct_writes_prevent_the_promotion, clients_move,
        all_codecs_are_forwarded_and_copied_back, transactions_wait_for_the_promotion_and_are_copied_back,
        a_compacted_topic_is_copied_back, records_with_log_append_time_are_copied_back, records_are_deleted_in_both_clusters,
        a_direct_write_after_the_promotion_ends_the_way_back,
        forwarded_writes_allow_the_promotion, applications_go_back_and_return, switches_under_load, switches_with_kills,
        a_failover_keeps_all_acknowledged_records,
    )


if __name__ == "__main__":
    main(__doc__, Switch)
