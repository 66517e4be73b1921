"""Tests that an EndTxn request that arrives after the next transaction has started does not end it (KAFKA-17754)."""

import collections
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from confluent_kafka import KafkaError

from chaos import txn_checker
from chaos.cluster import Cluster, ScenarioFailed, wait_for
from chaos.history import History
from chaos.scenarios import assert_no_anomalies
from chaos.transactions import TRANSACTION, coordinator, read_final
from chaos.txn_wire import RETRIABLE, OlderProducer, Producer
from harness import wire

PARTITIONS = 3
PRODUCERS = 8
OLDER_TIMES = 40


class DelayedEndTxn:
    """Writes transactions of two records. Each EndTxn is sent twice, as by a client that got no response. The network
    delays the first copy, which arrives through another gateway between the two records of the next transaction."""

    def __init__(self, cluster: Cluster, producer: Producer, topic: str, history: History) -> None:
        self.producer, self.topic, self.history = producer, topic, history
        self.other_gateway = wire.Connection(cluster.gateway_address(1))
        self.delayed_request = b""
        self.late_answers: collections.Counter[str] = collections.Counter()
        self.errors: list[str] = []
        coordinator(cluster, TRANSACTION, producer.name)  # Kafka creates the coordinator's topic at the first request
        self.until_final("InitProducerId", producer.init)

    def run(self, times: int) -> None:
        for number in range(times):
            self._transaction(number, commit=number % 4 < 2)  # covers every sequence of two outcomes

    def _transaction(self, number: int, commit: bool) -> None:
        name = self.producer.name
        partitions = [(number + n) % PARTITIONS for n in range(2)]
        ops = [["send", f"{self.topic}-{p}", f"{name}:{2 * number + n}", None] for n, p in enumerate(partitions)]
        self.history.add(name, "invoke", "txn", [[*op] for op in ops])
        for partition, op in zip(partitions, ops):
            if op is ops[1] and self.delayed_request:
                code = self.producer.send_end(self.delayed_request, self.other_gateway)
                self.late_answers[KafkaError(code).name()] += 1
            self.until_final("Produce", lambda: self._write(partition, op))
        self.delayed_request = self.producer.end_request(commit)
        code = self.until_final("EndTxn", lambda: self.producer.send_end(self.delayed_request))
        self.history.add(name, "info" if code else "ok" if commit else "fail", "txn", ops)

    def _write(self, partition: int, op: list[Any]) -> int:
        code, offset = self.producer.produce(self.topic, partition, op[2])
        op[3] = None if code else offset
        return code

    def until_final(self, what: str, request: Callable[[], int]) -> int:
        """Repeats a request until the response is final. Returns the error code."""
        code = wait_for(f"a final response to {what}", lambda: [c for c in [request()] if c not in RETRIABLE], 30, every=0.005)[0]
        if code:
            self.errors.append(f"{what}: {KafkaError(code).name()}")
        return code


def run_producers(context: Any, cluster: Cluster, kind: type[Producer], times: int) -> tuple[History, dict[str, Any], list[DelayedEndTxn]]:
    """Runs this number of transactions with several concurrent producers. Returns the result of the checker."""
    name, history = kind.__name__.lower(), History()
    topic = context.topic(name)
    cluster.create_topic(topic, PARTITIONS)
    producers = [kind(cluster.gateway_address(0), f"{context.run_id}:{name}{n}") for n in range(PRODUCERS)]
    rounds = [DelayedEndTxn(cluster, producer, topic, history) for producer in producers]
    with ThreadPoolExecutor(PRODUCERS) as pool:
        for future in [pool.submit(one.run, len(range(n, times, PRODUCERS))) for n, one in enumerate(rounds)]:
            future.result()
    read_final(cluster, history, [topic], PARTITIONS)
    return history, txn_checker.check(history.events), rounds


def late_end_txn(context: Any, times: int) -> dict[str, Any]:
    cluster = context.cluster()
    history, verdict, rounds = run_producers(context, cluster, Producer, times)
    assert_no_anomalies(context, cluster, history, "late-end-txn", verdict, [error for one in rounds for error in one.errors][:3])
    # Kafka's older protocol cannot distinguish the transactions. If all of them are complete, no EndTxn request came late,
    # and the result above proves nothing.
    _, older, _ = run_producers(context, cluster, OlderProducer, OLDER_TIMES)
    if "torn" not in older["counts"]:
        raise ScenarioFailed(f"all transactions of the older protocol are complete, so no EndTxn request came late: {older}")
    return {
        "transactions": times, "torn": 0, "late_answers": dict(sum((one.late_answers for one in rounds), collections.Counter())),
        "older_transactions": OLDER_TIMES, "older_torn": older["counts"]["torn"],
    }
