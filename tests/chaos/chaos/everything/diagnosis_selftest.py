"""For each rule of `diagnosis_checker`, a case that must fail and a similar one that must pass."""

from collections.abc import Iterable

from chaos.everything import diagnosis_checker as checker
from chaos.everything.diagnosis_checker import Examination, Finding, Impact, Standing
from chaos.everything.ledger import Ledger, Period, Topic, Transaction
from chaos.everything.log_checker import Anomaly

NOW = 100


def finding(cause: str, kind: str = "other", evidence: str = "", is_event: bool = False, **subject: object) -> Finding:
    return {
        "kind": kind, "severity": "warning", "cause": cause, "evidence": [evidence], "is_event": is_event,
        "subject": {"type": "cluster", **subject},
    }


def impact(*names: str, roles: str = "", start: float = 50, end: float = 200, stops_processes: bool = True) -> Impact:
    return Impact("a fault", set(names), set(roles.split()), stops_processes, Period(start, end))


BROKER_1 = impact("broker 1", "127.0.0.11", roles="broker-1")
STORE, DISK, MIRROR = impact("object-store"), impact("disk of broker 1"), impact("mirror old")
CONTROLLER_LINK = impact(roles="controller-0 controller-1", stops_processes=False)
DOWN, NO_QUORUM = finding("Broker 0 is down"), finding("The controllers have lost their quorum", "no-quorum")
UNREACHABLE = finding("The cluster cannot be reached", "unreachable")
RACK_DOWN = finding("Zone rack-1 is down")
STORE_FAILS = finding("Requests to the object store fail", "object-store")


def diagnosed(first: Finding | None, judged: Impact = BROKER_1, *others: Impact) -> Iterable[Anomaly]:
    """With three controllers and two gateways. An earlier examination has had no finding."""
    suspects = checker.suspects(judged, [judged, *others], Period(NOW, NOW + 1), 3, 2)
    return checker.check_diagnosis([Examination(each, suspects, Period(NOW, NOW + 1), is_required=True) for each in (None, first)])


def missed(*moments: float, is_required: bool = False) -> Iterable[Anomaly]:
    return checker.check_diagnosis([Examination(None, {"broker 1"}, Period(at, at + 1), is_required) for at in moments])


def flickered(answers: str) -> Iterable[Anomaly]:
    """One character a second: `+` is right, `-` is wrong, and a space means that no client waits."""
    given = [(at, DOWN if each == "+" else None) for at, each in enumerate(answers) if each != " "]
    return checker.check_steady([Examination(first, {"broker 0"}, Period(at, at + 1)) for at, first in given])


def left(remaining: Finding) -> Iterable[Anomaly]:
    standing = [
        Standing("stopped-group", "group writer-0"), Standing("expired-records", None, checker.TOPICS_OF_PARTITIONS, frozenset({"short"})),
        Standing("unsafe-topic", None, checker.LISTED_TOPICS, frozenset({"single", "dlq.jobs"})),
        Standing("misplaced-key", None, checker.KEYS, frozenset({"log.retention.ms"})),
        Standing("stuck-partition", None, checker.STUCK_GROUP, frozenset({"writer-0"})),
    ]
    return checker.check_leftovers([remaining], standing)


def of_group(name: str, kind: str, evidence: str = "") -> Iterable[Anomaly]:
    return left(finding(f"Records wait for group {name}", kind, evidence, type="group", name=name))


def skipped(partitions: str) -> Iterable[Anomaly]:
    return left(finding("Group g-1 has skipped records", "expired-records", f"In {partitions}.", type="group", name="g-1"))


def stuck(group: str) -> Iterable[Anomaly]:
    return left(finding(f"Group {group} is stuck in partition 0 of events", "stuck-partition", type="record"))


def unsafe(topics: str) -> Iterable[Anomaly]:
    return left(finding("Topics have one replica", "unsafe-topic", f"This concerns {topics}. If one broker is lost, its records are lost."))


def misplaced(keys: str) -> Iterable[Anomaly]:
    return left(finding(f"The gateways assume the default of {keys}", "misplaced-key"))


CASES = [
    ("cause", diagnosed(None), diagnosed(finding("It is slow", type="broker", id=1))),
    ("cause", diagnosed(finding("Brokers 0 and 12 have no link")), diagnosed(finding("Brokers 0 and 1 have no link"))),
    ("cause", diagnosed(finding("Controller 1 cannot reach 127.0.0.110:9")), diagnosed(finding("Controller 1 cannot reach 127.0.0.11:9"))),
    ("cause", diagnosed(finding("Writes time out", evidence="Broker 1 leads.")), diagnosed(finding("Writes to broker 1 time out"))),
    ("cause", diagnosed(DOWN, STORE), diagnosed(STORE_FAILS, STORE)),
    ("cause", diagnosed(finding("Broker 1 is not in sync"), DISK), diagnosed(finding("The disk of broker 1 is full"), DISK)),
    ("cause", diagnosed(finding("It fails", type="mirror", name="older"), MIRROR), diagnosed(finding("It fails", type="mirror", name="old"), MIRROR)),
    ("cause", diagnosed(STORE_FAILS), diagnosed(STORE_FAILS, BROKER_1, STORE)),
    ("cause", diagnosed(DOWN, BROKER_1, impact("broker 0", end=85)), diagnosed(DOWN, BROKER_1, impact("broker 0", end=95))),
    ("cause", diagnosed(DOWN, BROKER_1, impact("broker 0", start=105)), diagnosed(DOWN, BROKER_1, impact("broker 0", start=NOW))),
    ("cause", diagnosed(DOWN, impact(start=96), impact("broker 0", end=95)), diagnosed(DOWN, impact(start=94), impact("broker 0", end=95))),
    ("cause", diagnosed(NO_QUORUM, impact(roles="controller-0")), diagnosed(NO_QUORUM, impact(roles="controller-0 controller-1"))),
    ("cause", diagnosed(NO_QUORUM, CONTROLLER_LINK, STORE), diagnosed(NO_QUORUM, CONTROLLER_LINK, impact(roles="controller-2"))),
    ("cause", diagnosed(UNREACHABLE, impact(roles="gateway-0")), diagnosed(UNREACHABLE, impact(roles="gateway-0 gateway-1"))),
    ("cause", missed(0, 5), missed(0, 4)),
    ("cause", missed(0, is_required=True), missed()),
    ("cause", flickered("+------"), flickered("+-----+-----")),
    ("cause", flickered("------+"), flickered("-----+")),
    ("cause", flickered("+-    -"), flickered("+-      -")),
    ("cause", diagnosed(RACK_DOWN), diagnosed(RACK_DOWN, BROKER_1, impact(roles="gateway-1"))),
    ("leftover", left(DOWN), left(finding("Broker 0 was elected uncleanly", is_event=True))),
    ("leftover", of_group("orders", "stopped-group"), of_group("writer-0", "stopped-group")),
    ("leftover", of_group("writer-0", "rebalancing"), of_group("writer-0", "stopped-group")),
    ("leftover", of_group("g-1", "expired-records", "In short-0, events-1."), of_group("g-1", "expired-records", "In short-0.")),
    ("leftover", of_group("g", "expired-records"), of_group("g", "expired-records", "In short-0, short-1.")),
    ("leftover", skipped("events-0"), skipped("short-0")),
    ("leftover", stuck("orders"), stuck("writer-0")),
    ("leftover", unsafe("single, events"), unsafe("single, dlq.jobs")),
    ("leftover", unsafe("single, events and 2 more"), unsafe("dlq.jobs, single and 2 more")),
    ("leftover", misplaced("log.retention.ms, strom.backup.enable"), misplaced("log.retention.ms")),
]


def check_waits() -> None:
    """A refused record and the record of an abandoned transaction have no client that waits for them."""
    ledger, topic = Ledger(), Topic("t", 1)
    for sent_at, is_pending, transaction in [(10, False, None), (20, True, Transaction()), (70, True, None), (90, True, None)]:
        record = ledger.add(topic, 0, b"key", 1, transaction=transaction)
        record.sent_at, record.is_pending = sent_at, is_pending
    waits = [checker.longest_wait(Ledger(), NOW), checker.longest_wait(ledger, NOW)]
    ledger.successes["group", "steady"] = [5, 60]
    waits.append(checker.longest_wait(ledger, NOW))
    assert waits == [0, 30, 40], f"the clients have waited for {waits} s"
