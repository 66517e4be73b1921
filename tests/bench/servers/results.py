"""The JSON file with the figures of all rounds, from which the table and the chart are made."""

import datetime
import json
import pathlib
import statistics
from typing import Any

from bench.servers.measurement import Figures

DEFAULT_FILE = pathlib.Path(__file__).resolve().parents[3] / "target" / "bench-kafka.json"
STROM, GATEWAYS_IN_BROKERS, KAFKA = "Strom", "Strom, gateways in brokers", "Kafka"


class Results:
    """The latest results of each case, by the number of brokers. Without a file, they are kept only in memory."""

    def __init__(self, file: pathlib.Path | None) -> None:
        self.file = file
        self.cases: dict[str, dict[str, Any]] = json.loads(file.read_text()) if file and file.exists() else {}

    def save(self, brokers: int, case: str, rounds: dict[str, list[Figures]], conditions: str) -> None:
        """Replaces the case for all servers, because figures of different runs cannot be compared."""
        now = datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds")
        self.cases.setdefault(str(brokers), {})[case] = {"time": now, "conditions": conditions, "rounds": rounds}
        if self.file:
            self.file.parent.mkdir(parents=True, exist_ok=True)
            new = self.file.with_suffix(".new")
            new.write_text(json.dumps(self.cases, indent=1) + "\n")
            new.replace(self.file)

    def rounds(self, brokers: int, case: str) -> dict[str, list[Figures]]:
        """The figures of each server that ran the case, in the order of the run. Empty if the case has no results."""
        rounds: dict[str, list[Figures]] = self.cases.get(str(brokers), {}).get(case, {}).get("rounds", {})
        return rounds

    def medians(self, brokers: int, case: str) -> dict[str, Figures]:
        return {
            server: {name: statistics.median(figures[name] for figures in of_server) for name in of_server[0]}
            for server, of_server in self.rounds(brokers, case).items()
        }

    def conditions(self) -> list[str]:
        """The machines and options that the results are from. There are several if partial runs differed."""
        return sorted({case["conditions"] for cases in self.cases.values() for case in cases.values()})


def rounded(value: float, digits: int) -> str:
    """Formats at least this many significant digits, and large numbers without an exponent."""
    return f"{value:,.0f}" if value >= 10 ** (digits - 1) else f"{value:.{digits}g}"
