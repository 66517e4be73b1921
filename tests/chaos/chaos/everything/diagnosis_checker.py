"""What `strom cluster health` must report: the cause of a fault first, and only events after its repair."""

import dataclasses
import re
from collections.abc import Iterator
from typing import Any

from chaos.everything.ledger import Ledger, Period
from chaos.everything.log_checker import Anomaly

Finding = dict[str, Any]
# After this wait of a client, the first finding must name a fault.
WAIT_S = 30
# The reports of the nodes lag behind the start and the repair of a fault by at most this time.
NOTICE_S = 10
# A client also waits for a moment after its partition works again, so a wrong finding must last for this long.
WRONG_S = 5
# Patterns for `Standing`: the topics in "orders-0, jobs-1" and in "This concerns orders, jobs and 2 more.", and config keys.
TOPICS_OF_PARTITIONS = r"([\w.-]+)-\d+\b"
LISTED_TOPICS = r"(?:concerns|,) ([\w.-]*\w)(?=,|\.(?: |$)| and \d)"
RECENT_CHANGE = r"(?:before|the time) this began, "
STUCK_GROUP = r"^Group (\S+) is stuck"
KEYS = r"[a-z]+(?:\.[a-z]+)+"


@dataclasses.dataclass(eq=False)
class Impact:
    """What one fault hits."""

    text: str
    # A finding that has one of these in `names_in` names the fault.
    names: set[str]
    # The roles of its processes, such as `controller-0`. They decide whether the whole cluster is affected.
    roles: set[str] = dataclasses.field(default_factory=set)
    # A network fault may leave a quorum and a gateway working, whichever processes it hits.
    stops_processes: bool = True
    period: Period = dataclasses.field(default_factory=Period)


@dataclasses.dataclass
class Examination:
    first: Finding | None
    suspects: set[str]
    period: Period
    # The fault must be named even if no client waits.
    is_required: bool = False
    has_waiting_client: bool = False

    def is_right(self) -> bool:
        return bool(self.first and names_in(self.first) & self.suspects)


@dataclasses.dataclass(frozen=True)
class Standing:
    """A finding that describes the scenario itself, and not one of its faults."""

    kind: str
    # As in `subject_of`. None matches all subjects.
    subject: str | None = None
    # The cause and the evidence have matches of this pattern, and all of them are allowed.
    pattern: str = ""
    allowed: frozenset[str] = frozenset()

    def covers(self, finding: Finding) -> bool:
        if finding["kind"] != self.kind or self.subject not in (None, subject_of(finding)):
            return False
        # Recent changes may concern other topics, and the name of a group may look like that of a partition.
        evidence = [line for line in finding["evidence"] if not re.search(RECENT_CHANGE, line)]
        text = re.sub(re.escape(subject_of(finding)), "", " ".join([finding["cause"], *evidence]), flags=re.IGNORECASE)
        found = set(re.findall(self.pattern, text))
        return not self.pattern or bool(found) and found <= self.allowed


def subject_of(finding: Finding) -> str:
    subject = finding["subject"]
    return f"{subject['type']} {subject.get('id', subject.get('name', ''))}".strip()


def names_in(finding: Finding) -> set[str]:
    """The kind, and the addresses, racks, nodes, disks and mirrors in the subject and the cause, such as `broker 1` for
    "brokers 0 and 1"."""
    text = f"{subject_of(finding)}; {finding['cause']}".lower()
    names = {finding["kind"], *re.findall(r"\d+\.\d+\.\d+\.\d+|admin port \d+|rack-\d+|disk of broker \d+|^mirror [^;]+", text)}
    for role, ids in re.findall(r"(broker|controller|node)s? (\d+(?:(?:, | and )\d+)*)(?!\.?\d)", text):
        names |= {f"{role} {number}" for number in re.findall(r"\d+", ids)}
    return names


def longest_wait(ledger: Ledger, now: float) -> float:
    """Of the producers for an acknowledgement, and of the clients that never rest for their next success."""
    sent = [record.sent_at for record in list(ledger.records.values()) if record.is_pending and not record.transaction]
    return now - min([now, *sent, *(times[-1] for times in list(ledger.successes.values()))])


def suspects(judged: Impact, impacts: list[Impact], examination: Period, controllers: int, gateways: int) -> set[str]:
    """The names of this fault, and of those that overlap with it and may still be reported."""
    since = max(judged.period.start, examination.start - NOTICE_S)
    in_force = [impact for impact in impacts if impact.period.start <= examination.end and impact.period.end > since]
    names = {name for impact in in_force for name in impact.names}
    hit = [role.split("-") for role in {role for impact in in_force for role in impact.roles}]
    roles, racks = [role for role, _ in hit], [f"rack-{number}" for _, number in hit]
    # One role does not make a rack.
    names |= {rack for rack in racks if racks.count(rack) > 1}
    # These findings cannot name a node, because no node can report.
    if any(impact.stops_processes and impact.roles for impact in in_force):
        names |= {"no-quorum"} if 2 * roles.count("controller") > controllers else set()
        names |= {"unreachable"} if roles.count("gateway") == gateways else set()
    return names


def is_conclusive(examinations: list[Examination]) -> bool:
    if any(each.is_required or each.is_right() for each in examinations):
        return True
    return bool(examinations) and examinations[-1].period.start - examinations[0].period.start >= WRONG_S


def check_diagnosis(examinations: list[Examination]) -> Iterator[Anomaly]:
    """The examinations during one fault. One of several is enough, because a link may be up for a moment."""
    if is_conclusive(examinations) and not any(each.is_right() for each in examinations):
        causes = sorted({each.first["cause"] if each.first else "none" for each in examinations})
        yield "cause", f"the first finding names none of {sorted(examinations[-1].suspects)}: {causes}"


def check_steady(examinations: list[Examination]) -> Iterator[Anomaly]:
    """While a client waits, a right answer does not excuse wrong ones before or after it."""
    wrong: list[Examination] = []
    for each in examinations:
        if each.is_right() or wrong and each.period.start - wrong[-1].period.end > WRONG_S:
            yield from check_diagnosis(wrong)
            wrong = []
        if not each.is_right():
            wrong.append(dataclasses.replace(each, is_required=False))
    yield from check_diagnosis(wrong)


def check_leftovers(findings: list[Finding], standing: list[Standing]) -> Iterator[Anomaly]:
    for finding in findings:
        if not finding.get("is_event") and not any(each.covers(finding) for each in standing):
            yield "leftover", f"{finding['kind']} ({finding['severity']}): {finding['cause']}. {' '.join(finding['evidence'])}"
