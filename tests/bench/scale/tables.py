"""Prints figures as Markdown, with a column for each server."""

import statistics
from collections.abc import Iterable, Sequence

from bench.servers.measurement import Figures
from bench.servers.results import rounded


def print_rows(heading: Sequence[str], rows: Iterable[Sequence[str]]) -> None:
    lines = [heading, ["---"] * len(heading), *rows]
    print("".join(f"| {' | '.join(cells)} |\n" for cells in lines), flush=True)


def print_comparison(title: str, figures: dict[str, Figures]) -> None:
    """`figures` has the rows of each server. Further columns divide the first server's figures by those of the others."""
    first, *others = figures

    def row(label: str) -> list[str]:
        values = [of_server.get(label) for of_server in figures.values()]
        ratios = [values[0] / value if values[0] is not None and value else None for value in values[1:]]
        return [label, *("" if value is None else rounded(value, 3) for value in [*values, *ratios])]

    labels = dict.fromkeys(label for of_server in figures.values() for label in of_server)
    print_rows([title, *figures, *(f"{first} ÷ {other}" for other in others)], map(row, labels))


def distribution(label: str, values: Sequence[float]) -> Figures:
    """Rows with the median and the maximum."""
    return {f"{label}, median": statistics.median(values), f"{label}, maximum": max(values)} if values else {}
