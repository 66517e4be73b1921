"""Waits for conditions with deadlines."""

import dataclasses
import time
from collections.abc import Callable


class TimedOut(AssertionError):
    """A condition did not become true in time."""


@dataclasses.dataclass(frozen=True)
class Wait:
    """How a suite waits: `wait_for = Wait(60)`, and then `wait_for("a leader", has_leader)`."""

    seconds: float
    every: float = 0.1
    # Exceptions of the condition that count as false. A `failure` never does.
    tolerated: tuple[type[Exception], ...] = ()
    failure: type[Exception] = TimedOut

    def __call__[T](self, what: str, condition: Callable[[], T], seconds: float | None = None, every: float | None = None) -> T:
        """Returns the first true value of `condition`. After the deadline, the error contains the last value or exception."""
        seconds = self.seconds if seconds is None else seconds
        deadline, last_error = time.monotonic() + seconds, ""
        while True:
            value = None
            try:
                if value := condition():
                    return value
            except self.failure:
                raise
            except self.tolerated as error:
                last_error = f"last error: {error}"
            if time.monotonic() > deadline:
                raise self.failure(f"timeout after {seconds} s: {what}; {last_error or f'last seen: {shortened(value)}'}")
            time.sleep(every or self.every)


def shortened(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 400 else f"{text[:400]}… ({len(text)} characters)"
