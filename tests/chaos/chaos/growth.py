"""Decides whether a resource of a process levels off, from samples at regular times."""

import itertools
import statistics
from typing import NamedTuple

PERIODS = 5


class Tolerance(NamedTuple):
    # The last third of the samples may exceed the second third by this ratio, and by `amount` on top of it.
    ratio: float
    amount: float
    # After the warm-up, at least one period must exceed the previous one by no more than this.
    step: float


MEMORY_MIB = Tolerance(ratio=1.1, amount=8, step=1)
OPEN_FILES = Tolerance(ratio=1, amount=5, step=1)


def medians(samples: list[float], periods: int) -> list[float]:
    """Medians ignore short peaks, such as that of an upload."""
    bounds = [len(samples) * period // periods for period in range(periods + 1)]
    return [statistics.median(samples[start:end]) for start, end in itertools.pairwise(bounds)]


def keeps_growing(samples: list[float], tolerance: Tolerance) -> bool:
    """Detects a large rise at the end, and a small one that never pauses. The first period is the warm-up."""
    _, second, last = medians(samples, 3)
    steps = [later - earlier for earlier, later in itertools.pairwise(medians(samples, PERIODS)[1:])]
    return last > second * tolerance.ratio + tolerance.amount or min(steps) > tolerance.step


def check_examples() -> None:
    """Each example is the memory in MiB during an hour."""
    examples = {
        "a leak of 6 MiB": (True, lambda minute: 40 + minute / 10),
        "a late jump": (True, lambda minute: 40 if minute < 45 else 60),
        "a cache that fills in half an hour": (False, lambda minute: 40 + min(minute, 30)),
        "short peaks": (False, lambda minute: 40 + minute * (minute % 4 == 0)),
        "a single small step": (False, lambda minute: 40 if minute < 45 else 45),
    }
    for name, (is_growing, mib) in examples.items():
        assert keeps_growing([mib(minute) for minute in range(60)], MEMORY_MIB) == is_growing, name
