"""What an incident consists of.

A function with `@incident` causes the trouble, yields an `Incident`, and cleans up. Its clients still run during the
repair, so the finding must end because of the repair alone.
"""

import contextlib
import dataclasses
import re
from collections.abc import Callable

INCIDENTS = {}


@dataclasses.dataclass
class Command:
    """The repair is a command of the finding or in its advice, which must match this regular expression."""

    pattern: str
    # What the operator puts in place of NUMBER.
    number: str = ""

    def follow(self, bed, finding):
        offered = [finding["command"] or "", *re.findall("`(.*?)`", finding["advice"])]
        commands = [command for command in offered if re.match(f"strom {self.pattern}", command)]
        assert commands, f"the finding lacks the command `strom {self.pattern}`: {finding}"
        bed.strom(commands[0].removeprefix("strom ").replace("NUMBER", self.number), confirms=True)

    def clean_up(self):
        pass


@dataclasses.dataclass
class Action:
    """The repair is `take()`. The finding's advice must name it, as in this regular expression."""

    pattern: str
    take: Callable[[], object]
    is_taken: bool = False

    def follow(self, _bed, finding):
        assert re.search(self.pattern, finding["advice"], re.IGNORECASE), f"the advice lacks `{self.pattern}`: {finding}"
        self.clean_up()

    def clean_up(self):
        """Also repairs an incident that has failed, so that later ones can pass."""
        if not self.is_taken:
            self.is_taken = True
            self.take()


@dataclasses.dataclass
class Incident:
    kind: str
    # A regular expression.
    cause: str
    repair: Command | Action
    # Waits until the affected clients work again.
    recovery: Callable[[], object]
    # Values that the finding's subject must have.
    subject: dict = dataclasses.field(default_factory=dict)
    # Regular expressions for names that its cause, evidence or symptoms must contain.
    details: tuple[str, ...] = ()
    # `group describe` must show the finding for this group.
    group: str | None = None
    severities: tuple[str, ...] = ("failure", "warning")
    # It hurts no client now, so older warnings may come first.
    is_minor: bool = False
    # Kinds of true findings about the same incident, which may come first.
    related: tuple[str, ...] = ()
    # The finding stays after the repair.
    is_event: bool = False
    # After the repair, the finding becomes an event, whose duration depends on earlier incidents.
    becomes_event: bool = False
    named_s: int = 30

    def is_named_by(self, finding):
        return finding["kind"] == self.kind and finding["severity"] in self.severities and re.search(self.cause, finding["cause"])

    def is_described_by(self, finding):
        text = " ".join([finding["cause"], *finding["evidence"], *finding["symptoms"]])
        has_details = all(re.search(detail, text) for detail in self.details)
        return has_details and self.subject.items() <= finding["subject"].items() and bool(finding.get("is_event")) == self.is_event


NOTICE = {"severities": ("notice",), "is_minor": True}
EVENT = {"is_event": True, "is_minor": True}


def incident(function):
    @contextlib.contextmanager
    def run(bed):
        with contextlib.contextmanager(function)(bed) as begun:
            try:
                yield begun
            finally:
                begun.repair.clean_up()

    INCIDENTS[function.__name__] = run
    return function
