"""What an operator sees during a network fault: the readiness probes, and the first finding of `strom cluster health`."""

import contextlib
import time
from collections import defaultdict
from typing import Any

from chaos.everything.backup import CommandFailed, strom
from chaos.everything.client import FAILURES, Client
from chaos.everything.ledger import Period
from chaos.everything.outage import Outage, name_of
from chaos.everything.outage_checker import check_diagnosis, check_readiness
from chaos.everything.run import Check, Run
from harness.nodes import Node

# A gateway serves nobody if it has answered all requests of `StaleAnswers` with errors for this long, or not at all.
SILENT_S = 6


def serving_gateways(run: Run) -> list[Node]:
    return [node for node in run.nodes.all_gateways if run.ledger.served_at.get(node, 0) > time.time() - SILENT_S]


class Readiness(Check):
    name, needs = "readiness", ("network",)

    def start(self) -> None:
        self.samples: defaultdict[tuple[Node, str], list[tuple[float, bool]]] = defaultdict(list)

    def outage_lasts(self, outage: Outage) -> None:
        nodes, serving = self.run.nodes, serving_gateways(self.run)
        servers = [node for node in nodes.all if node not in nodes.gateways]
        # If no gateway can serve, they stay for the tools.
        unable = {(node, "serves nobody"): bool(serving) and node not in serving for node in nodes.all_gateways}
        fenced = self.fenced_brokers(serving or nodes.all_gateways)
        for node in (node for node in nodes.all if node[0] == "broker"):
            unable[node, "has no lease"] = node[1] in fenced or outage.isolates(node, servers)
        for (node, reason), is_unable in unable.items():
            self.samples[node, reason].append((time.time(), is_unable and self.is_ready(node)))

    def fenced_brokers(self, gateways: list[Node]) -> set[int]:
        """The brokers that none of these gateways lists."""
        nodes, listed = self.run.nodes, set()
        for gateway in gateways:
            with contextlib.suppress(*FAILURES):
                listed |= Client(nodes.gateway_address(gateway)).broker_ids()
        return {n for role, n in nodes.all if role == "broker"} - listed if listed else set()

    def is_ready(self, node: Node) -> bool:
        with contextlib.suppress(OSError):
            return self.run.nodes.get(node, "/readyz") is not None
        return False

    def outage_ends(self, outage: Outage, period: Period) -> None:
        for (node, reason), samples in self.samples.items():
            for kind, text in check_readiness(samples):
                self.run.violation(f"outage.{kind}", f"while {outage}, {name_of(node)} {reason}, but {text}")
        self.samples.clear()


class Diagnosis(Check):
    name, needs, server_key = "diagnosis", ("network",), "strom.network.tunnels.enable"

    def start(self) -> None:
        self.first_findings: list[dict[str, Any] | None] = []

    def outage_lasts(self, outage: Outage) -> None:
        run, nodes = self.run, self.run.nodes
        if any(check_diagnosis(self.first_findings, self.names(outage))):
            gateways = ",".join(map(nodes.gateway_address, serving_gateways(run) or nodes.all_gateways))
            try:
                findings = strom(run, "cluster", "health", "-b", gateways, "--timeout", "8s")["findings"]
            except CommandFailed as failure:
                run.log(f"network: {failure}")
                findings = []
            # All nodes of a test use one disk.
            findings = [finding for finding in findings if finding["kind"] != "shared-file-system"]
            self.first_findings.append(findings[0] if findings else None)
            run.log(f"network: findings: {[(finding['severity'], finding['cause']) for finding in findings]}")

    def names(self, outage: Outage) -> set[str]:
        nodes, names = self.run.nodes, set()
        for node in outage.suspects:
            names |= {nodes.host(node), f"rack-{node[1]}"}
            names |= {f"{role} {nodes.node_id(node)}" for role in [*nodes.roles(node), "node"] if node not in nodes.gateways}
        return names

    def outage_ends(self, outage: Outage, period: Period) -> None:
        if self.first_findings:
            for kind, text in check_diagnosis(self.first_findings, self.names(outage)):
                self.run.violation(f"outage.{kind}", f"while {outage}, {text}")
        self.first_findings = []
