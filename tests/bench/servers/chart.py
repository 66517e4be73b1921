"""Draws the ratios of Strom to Kafka for the main rows, as an SVG image."""

import math
from dataclasses import dataclass
from html import escape

from bench.servers.results import GATEWAYS_IN_BROKERS, KAFKA, STROM, Results, rounded

WIDTH, MARGIN, LINE = 840, 20, 21
# Bars begin at a ratio of 1. The scale is logarithmic, so that twice and half of Kafka's figure have the same length.
AXIS_X, DOUBLING_WIDTH, DOUBLINGS_MAX = 595, 58, 3
# The image has its own background, because a page's theme may differ from the color scheme that the browser reports.
STYLE = """
svg { font: 13px system-ui, -apple-system, "Segoe UI", Helvetica, Arial, sans-serif }
.page { fill: #fff } text { fill: #1f2328 } .note { fill: #59636e } .heading { font-weight: 600 }
.grid { stroke: #d8dee4 } .axis { stroke: #59636e } .better { fill: #1489a3 } .worse { fill: #d9620f }
@media (prefers-color-scheme: dark) {
  .page { fill: #0d1117 } text { fill: #e6edf3 } .note { fill: #9198a1 } .grid { stroke: #30363d } .axis { stroke: #9198a1 }
}
"""


@dataclass
class Bar:
    label: str
    case: str
    figure: str
    brokers: int = 1
    server: str = STROM


@dataclass
class Panel:
    title: str
    is_higher_better: bool
    bars: list[Bar]


def transfers(figure: str) -> list[Bar]:
    return [
        Bar("One node: produce, batches of 1 MB", "produce", figure),
        Bar("One node: produce, batches of 16 KiB", "small", figure),
        Bar("One node: consume", "consume", figure),
        Bar("One node: ten consumers", "fan-out", figure),
        Bar("One node: consume, no CRC checks", "raw", figure),
        Bar("One node: ten consumers, no CRC checks", "raw-fan-out", figure),
        Bar("Gateways in brokers: produce, batches of 1 MB", "produce", figure, 3, GATEWAYS_IN_BROKERS),
        Bar("Gateways in brokers: consume, no CRC checks", "raw", figure, 3, GATEWAYS_IN_BROKERS),
        Bar("Free-standing gateways: produce, batches of 1 MB", "produce", figure, 3),
        Bar("Free-standing gateways: consume, no CRC checks", "raw", figure, 3),
    ]


PANELS = [
    Panel("Throughput", True, transfers("MB/s")),
    Panel("Server CPU time per GB", False, transfers("cpu")),
    Panel("Acknowledgement latency", False, [
        Bar("One node: p99", "latency", "p99"),
        Bar("One node: p99.9 while large topics are deleted", "deletion-latency", "p999"),
        Bar("Free-standing gateways: p99", "latency", "p99", 3),
    ]),
    Panel("Memory", False, [
        Bar("One node: at the peak", "memory", "peak"),
        Bar("One node: per connection", "footprint", "connections"),
        Bar("One node: per producer", "footprint", "producers"),
    ]),
]


def ratio_of(bar: Bar, results: Results) -> float | None:
    """The ratio as the table rounds it. None if a figure is missing, or not positive as a small growth of memory may be."""
    medians = results.medians(bar.brokers, bar.case)
    strom, kafka = (medians.get(server, {}).get(bar.figure, 0) for server in (bar.server, KAFKA))
    return float(f"{strom / kafka:.2g}") if strom > 0 and kafka > 0 else None


def text(x: float, y: float, content: str, style: str = "", anchor: str = "start") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" class="{style}" text-anchor="{anchor}">{escape(content)}</text>'


def draw_bar(y: int, label: str, ratio: float, is_higher_better: bool) -> list[str]:
    """`y` is the baseline of the text. A bar beyond the scale ends a little after the last grid line."""
    length = min(abs(math.log2(ratio)), DOUBLINGS_MAX + 0.2) * DOUBLING_WIDTH
    is_worse = ratio < 1 if is_higher_better else ratio > 1
    value = rounded(ratio, 2) + (", worse" if is_worse else "")
    # The value is on the free side of the axis, where a bar of any length leaves room for it.
    left, value_x, anchor = (AXIS_X, AXIS_X - 6, "end") if ratio > 1 else (AXIS_X - length, AXIS_X + 6, "start")
    return [
        text(MARGIN, y, label),
        f'<rect x="{left:.1f}" y="{y - 12}" width="{length:.1f}" height="15" class="{"worse" if is_worse else "better"}"/>',
        text(value_x, y, value, anchor=anchor),
    ]


def draw_panel(y: int, panel: Panel, ratios: dict[str, float]) -> list[str]:
    """Takes three lines, and one for each bar."""
    direction = "higher is better" if panel.is_higher_better else "lower is better"
    left, right = ("Kafka", "Strom") if panel.is_higher_better else ("Strom", "Kafka")
    shapes = [
        text(MARGIN, y, f"{panel.title}: {direction}", "heading"),
        text(AXIS_X - 12, y, f"← {left} is better", "note", "end"),
        text(AXIS_X + 12, y, f"{right} is better →", "note"),
    ]
    bottom = y + LINE * len(ratios) + 7
    for doublings in range(-DOUBLINGS_MAX, DOUBLINGS_MAX + 1):
        x, style = AXIS_X + doublings * DOUBLING_WIDTH, "grid" if doublings else "axis"
        shapes.append(f'<line x1="{x}" y1="{y + 6}" x2="{x}" y2="{bottom}" class="{style}"/>')
        shapes.append(text(x, bottom + 14, f"{2 ** doublings:g}", "note", "middle"))
    for line, (label, ratio) in enumerate(ratios.items(), 1):
        shapes += draw_bar(y + LINE * line, label, ratio, panel.is_higher_better)
    return shapes


def chart(results: Results) -> str:
    """Bars without results are left out."""
    title = "Strom ÷ Kafka, on a logarithmic scale. Kafka is 1."
    setup = "Both servers acknowledge from the page cache. Rows with gateways have three brokers and three replicas."
    shapes, y = [text(MARGIN, 30, title, "heading"), text(MARGIN, 30 + LINE, setup, "note")], 30 + 3 * LINE
    for panel in PANELS:
        if ratios := {bar.label: ratio for bar in panel.bars if (ratio := ratio_of(bar, results))}:
            shapes += draw_panel(y, panel, ratios)
            y += LINE * (len(ratios) + 3)
    for conditions in results.conditions():
        shapes.append(text(MARGIN, y, conditions, "note"))
        y += LINE
    return "\n".join([
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y}" viewBox="0 0 {WIDTH} {y}" role="img">',
        f"<title>{title}</title>",
        f"<style>{STYLE}</style>",
        f'<rect width="{WIDTH}" height="{y}" rx="6" class="page"/>',
        *shapes,
        "</svg>\n",
    ])
