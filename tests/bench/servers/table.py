"""Formats results as a Markdown table."""

from dataclasses import dataclass

from bench.servers.measurement import Figures
from bench.servers.results import KAFKA, Results, rounded

TITLES = {1: "One node", 3: "Three brokers, replication factor 3"}
PERCENTILES, SIZES = ["p50", "p99", "p999"], ["10", "100", "1000"]


@dataclass
class Row:
    """Each cell of the row shows these figures of the case, and the range of the rounds for the figure `ranged`."""

    case: str
    label: str
    figures: list[str]
    ranged: str = ""


def speed(case: str, label: str) -> list[Row]:
    return [Row(case, f"{label}, MB/s", ["MB/s"], "MB/s"), Row(case, "Server CPU seconds per GB", ["cpu"])]


ROWS = [
    *speed("produce", "Produce in batches of 1 MB"),
    *speed("small", "Produce in batches of 16 KiB"),
    *speed("synced", "Produce in batches of 1 MB, synced"),
    *speed("consume", "Consume"),
    *speed("fan-out", "Ten consumers of the same topic"),
    *speed("raw", "Consume without checking CRCs"),
    *speed("raw-fan-out", "Ten consumers without checking CRCs"),
    Row("latency", "Acknowledgement latency at 20,000 records/s, p50 / p99 / p99.9, ms", PERCENTILES, "p99"),
    Row("synced-latency", "Acknowledgement latency, synced", PERCENTILES, "p99"),
    Row("deletion-latency", "Acknowledgement latency while large topics are deleted", PERCENTILES, "p99"),
    *speed("tls-produce", "Produce with TLS"),
    *speed("tls-consume", "Consume with TLS"),
    *speed("share", "1,000 share consumers of one topic with 10 partitions"),
    Row("connections", "10 / 100 / 1,000 connections with 1 request/s each, server CPU, ms/s", SIZES),
    Row("producers", "10 / 100 / 1,000 producers with 2 records/s each, server CPU, ms/s", SIZES),
    Row("groups", "10 / 100 / 1,000 consumer groups with 1 commit/s each, server CPU, ms/s", SIZES),
    Row("partitions", "5,000 records/s to 100 / 10,000 partitions, server CPU, ms/s", ["100", "10000"]),
    Row("idle", "100,000 empty partitions (Kafka: 10,000), server CPU, ms/s", ["cpu"]),
    Row("idle", "Memory per empty partition, KiB", ["memory"]),
    Row("footprint", "Memory per connection / producer / group, KiB", ["connections", "producers", "groups"]),
    Row("memory", "Memory when idle / at the peak, MiB", ["idle", "peak"]),
]


def cells(row: Row, medians: dict[str, Figures], rounds: dict[str, list[Figures]], servers: list[str]) -> list[str]:
    """The figures of each server, and then their ratios to the last server. A cell is empty if its server was not measured."""
    base = medians.get(servers[-1], {})

    def values(server: str) -> str:
        text = " / ".join(rounded(medians[server][name], 3) for name in row.figures)
        if row.ranged and len(rounds[server]) > 1:
            each = [figures[row.ranged] for figures in rounds[server]]
            text += f" ({rounded(min(each), 3)}–{rounded(max(each), 3)})"
        return text

    def ratios(figures: Figures) -> str:
        return " / ".join(rounded(figures[name] / base[name], 2) if base.get(name) else "–" for name in row.figures)

    return [
        row.label,
        *(values(server) if server in medians else "" for server in servers),
        *(ratios(medians[server]) if server in medians else "" for server in servers[:-1]),
    ]


def table(results: Results, brokers: int, case: str | None = None) -> str:
    """The rows of one case, or of all cases that have results. Empty if there are none."""
    rows = [(row, medians) for row in ROWS if case in (None, row.case) and (medians := results.medians(brokers, row.case))]
    if not rows:
        return ""
    servers = sorted(dict.fromkeys(server for _, medians in rows for server in medians), key=lambda server: server == KAFKA)
    header = [TITLES[brokers], *servers, *(f"{server} ÷ {servers[-1]}" for server in servers[:-1])]
    body = [cells(row, medians, results.rounds(brokers, row.case), servers) for row, medians in rows]
    lines = [f"| {' | '.join(line)} |" for line in [header, *body]]
    return "\n".join([lines[0], f"|---|{'--:|' * (len(header) - 1)}", *lines[1:]])
