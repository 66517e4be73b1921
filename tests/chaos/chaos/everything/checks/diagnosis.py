"""The run knows its faults, so it can judge the findings of `strom cluster health`."""

import shutil
import threading
import time
from collections import defaultdict

from chaos.cluster import wait_for
from chaos.everything import diagnosis_checker as checker
from chaos.everything.backup import CommandFailed, strom
from chaos.everything.checks import stale_answers
from chaos.everything.checks.symptoms import serving_gateways
from chaos.everything.diagnosis_checker import NOTICE_S, WAIT_S, Examination, Finding, Impact, Standing
from chaos.everything.ledger import NEVER, Period, Topic
from chaos.everything.nodes import BROKERS, DEADLINE_S
from chaos.everything.run import Check, Run
from chaos.everything.settings_checker import CLUSTER_SETTINGS
from chaos.everything.workloads.balancer import SPARE
from chaos.everything.workloads.mirror import Mirror
from chaos.everything.workloads.schemas import VALIDATED
from chaos.everything.workloads.share_group import DEAD_LETTERS
from harness.nodes import Node

# All nodes of a test use one disk.
SHARED_DISK = Standing("shared-file-system")
# Below this share of free space, the trash gives up its records.
ROOMY = 0.2
# A finding that flickers has not ended.
CALM_ANSWERS = 4


def outruns_consumers(topic: Topic) -> bool:
    """Its records are deleted within seconds, whether a group has read them or not."""
    return 0 <= int(topic.config["retention.ms"]) < 60_000 or "retention.bytes" in topic.config or any(topic.deletions.values())


def has_usual_replication(topic: Topic) -> bool:
    return topic.replicas == 3 and not topic.moved_to_two and topic.config.get("min.insync.replicas", "2") == "2"


def findings_of_setup(run: Run) -> list[Standing]:
    """The run has chosen these weak points, and no repair removes them."""
    nodes, standing, disk = run.nodes, [SHARED_DISK], shutil.disk_usage(run.nodes.dir)
    standing += [Standing("nearly-full-disk", f"broker {n}") for n in run.tight_disks]
    if disk.free < ROOMY * disk.total:
        standing.append(Standing("nearly-full-disk"))
    if "role-settings" in run.features:
        standing.append(Standing("misplaced-key", None, checker.KEYS, frozenset(CLUSTER_SETTINGS)))
    if len(nodes.controllers) == 1:
        standing.append(Standing("voter-count"))
    racks = frozenset(f"rack-{n}" for _, n in BROKERS) - {f"rack-{n}" for _, n in nodes.all_gateways}
    standing.append(Standing("rack-without-gateway", None, r"rack-\d+", racks))
    standing.append(Standing("uneven-racks", None, r"broker \d+", frozenset({f"broker {SPARE[1]}"})))
    weak = {topic.name for topic in run.existing_topics() if topic.is_mirrored or not has_usual_replication(topic)}
    weak |= {DEAD_LETTERS} if "mirror-dead-letters" in run.features else set()
    standing.append(Standing("unsafe-topic", None, checker.LISTED_TOPICS, frozenset(weak)))
    if "mirror-registry" in run.features:
        standing.append(Standing("registry-risk", None, "is read-only", frozenset({"is read-only"})))
    return standing


def findings_of_clients(run: Run) -> list[Standing]:
    """These clients misbehave on purpose, also without faults."""
    standing = []
    if run.features & {"schemas", "mirror-registry"}:
        standing.append(Standing("invalid-record", f"topic {VALIDATED}"))
    short_lived = frozenset(topic.name for ledger in run.ledgers for topic in ledger.topics if outruns_consumers(topic))
    standing += [Standing(kind, None, checker.TOPICS_OF_PARTITIONS, short_lived) for kind in ("expired-records", "skipped-records")]
    standing += [Standing("repeated-error", f"topic {name}", r"fail with (\w+)", frozenset({"OFFSET_OUT_OF_RANGE"})) for name in short_lived]
    # These groups have no consumers. Their offsets are arbitrary, and only test the commits.
    groups = frozenset([stale_answers.NAME, *(name for ledger in run.ledgers for name in ledger.transactional_ids)])
    kinds = ("stopped-group", "stuck-partition", "slow-group", "compacted-records")
    standing += [Standing(kind, f"group {group}") for group in groups for kind in kinds]
    # The subject is the record at which the group stands.
    standing.append(Standing("stuck-partition", None, checker.STUCK_GROUP, groups))
    # Their consumers may be in the source, so that new ones wait, or were stopped for a switch.
    if "mirror" in run.features:
        standing += [Standing(kind, f"group {group}") for group in run.workload(Mirror).groups for kind in ("stopped-group", "mirror")]
    return standing


class Diagnosis(Check):
    name, server_key = "diagnosis", "strom.network.tunnels.enable"

    def start(self) -> None:
        self.examinations: defaultdict[Impact, list[Examination]] = defaultdict(list)
        self.settled = threading.Event()
        self.run.figures.update(diagnoses=0, diagnoses_after_waits=0)
        self.run.spawn(self.name, self.watch_clients, self.run.stopping)

    def findings(self, gateways: list[Node]) -> list[Finding]:
        addresses = ",".join(map(self.run.nodes.gateway_address, gateways))
        admin = ",".join(map(self.run.nodes.admin, gateways))
        return strom(self.run, "cluster", "health", "-b", addresses, "--admin", admin, "--timeout", "8s")["findings"]

    def has_waiting_client(self) -> bool:
        return checker.longest_wait(self.run.ledger, time.time()) >= WAIT_S

    def watch_clients(self) -> None:
        run = self.run
        while run.has_faults() and not run.stopping.wait(1):
            lasting = [impact for impact in run.impacts if impact.period.start + NOTICE_S <= time.time() < impact.period.end]
            if lasting and self.has_waiting_client():
                self.examine(lasting, is_required=False)

    def outage_is_due(self) -> None:
        """Earlier kills can make a true restart loop, which outlasts them by 30 s and would rank above the outage."""

        def has_no_loop() -> bool:
            return all(each["kind"] != "restart-loop" or each.get("is_event") for each in self.findings(self.run.nodes.all_gateways))

        wait_for("no restart loop is reported", has_no_loop, DEADLINE_S, every=1)

    def fault_lasts(self, impact: Impact) -> None:
        self.examine([impact], is_required=True)

    def examine(self, impacts: list[Impact], is_required: bool) -> None:
        run, nodes, had_waited = self.run, self.run.nodes, self.has_waiting_client()
        impacts = [impact for impact in impacts if had_waited or not any(each.is_right() for each in self.examinations[impact])]
        if not impacts:
            return
        period = Period()
        try:
            findings = [finding for finding in self.findings(serving_gateways(run) or nodes.all_gateways) if not SHARED_DISK.covers(finding)]
        except CommandFailed as failure:
            run.log(f"diagnosis: {failure}")
            findings = []
        period.end, is_waiting = time.time(), had_waited and self.has_waiting_client()
        run.log(f"diagnosis: {'a client waits. ' * is_waiting}findings: {[(finding['severity'], finding['cause']) for finding in findings]}")
        for impact in impacts:
            if impact.period.end == NEVER and (is_required or is_waiting):
                suspects = checker.suspects(impact, list(run.impacts), period, len(nodes.controllers), len(nodes.all_gateways))
                self.examinations[impact].append(Examination(next(iter(findings), None), suspects, period, is_required, is_waiting))

    def faults_ended(self) -> None:
        run, repaired_at = self.run, time.time()
        for impact, examinations in list(self.examinations.items()):
            after_waits = [each for each in examinations if each.has_waiting_client]
            run.figures["diagnoses"] += checker.is_conclusive(examinations)
            run.figures["diagnoses_after_waits"] += checker.is_conclusive(after_waits)
            # A finding that was right at first must stay right while clients wait.
            anomalies = (list(checker.check_diagnosis(examinations)) or list(checker.check_diagnosis(after_waits))
                         or checker.check_steady(after_waits))
            run.report("diagnosis", anomalies, f"while {impact.text}, ")
        run.spawn(self.name, lambda: self.wait_for_events_only(repaired_at), self.settled)

    def wait_for_events_only(self, repaired_at: float) -> None:
        run, logged, calm = self.run, set(), []
        while not run.stopping.is_set():
            lasted_s = round(time.time() - repaired_at)
            try:
                standing = findings_of_setup(run) + findings_of_clients(run)
                leftovers = list(checker.check_leftovers(self.findings(run.nodes.all_gateways), standing))
            except CommandFailed as failure:
                leftovers = [("leftover", str(failure))]
            calm = [] if leftovers else [*calm, lasted_s]
            if len(calm) == CALM_ANSWERS or leftovers and lasted_s >= run.options.settle_limit_s:
                run.figures["findings_lasted_s"] = min([lasted_s, *calm])
                run.report("diagnosis", leftovers, f"{lasted_s} s after the last repair: ")
                return
            # The evidence changes all the time.
            if (causes := {text.partition(". ")[0] for _, text in leftovers}) != logged:
                run.log(f"diagnosis: waiting for the end of {sorted(logged := causes)}")
            time.sleep(1)

    def steady_ends(self) -> None:
        """The clients continue meanwhile, so no finding ends only because they have stopped."""
        self.run.end(self.settled, self.run.options.settle_limit_s + DEADLINE_S)
