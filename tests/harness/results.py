"""Prints a line for each check, and `N passed, N failed, N skipped` at the end."""

import os
import sys
import threading
import time
import traceback
from collections.abc import Callable

IS_CI = bool(os.environ.get("CI"))


class Skip(Exception):
    """A check does not apply to this server or to these options."""

    is_failure = False


class Missing(Skip):
    """A check needs something that is missing and cannot be installed. In CI, nobody would notice a skip, so it is a failure."""

    is_failure = IS_CI

    def __init__(self, what: str) -> None:
        super().__init__(f"missing: {what}")


class Results:
    """As a context manager, it reports a `Skip` of the remaining checks, prints the last line, and exits."""

    def __init__(self, suite: str = "") -> None:
        self.prefix = f"{suite}: " if suite else "  "
        self.counts = {"ok": 0, "FAIL": 0, "skip": 0}
        self.lock = threading.Lock()

    def __enter__(self) -> Results:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if isinstance(error, Skip):
            self.add(verdict_of(error), "the suite", 0, str(error))
        elif error:
            return
        self.exit()

    def add(self, verdict: str, name: str, seconds: float, text: str = "") -> None:
        with self.lock:
            self.counts[verdict] += 1
            detail = f": {text}" if text else ""
            print(f"{self.prefix}{verdict:<4}  {name} ({seconds:.1f} s){detail}", flush=True)

    def run(self, name: str, check: Callable[..., object], *arguments: object) -> bool:
        """Runs a check, which may return a text to print. Returns whether it has passed."""
        started = time.monotonic()
        try:
            verdict, text = "ok", str(check(*arguments) or "")
        except Skip as reason:
            verdict, text = verdict_of(reason), str(reason)
        except Exception as error:
            verdict, text = "FAIL", f"\n{traceback.format_exc()}{getattr(error, 'stderr', None) or ''}"
        self.add(verdict, name, time.monotonic() - started, text)
        return verdict == "ok"

    def closing_line(self) -> str:
        return f"{self.counts['ok']} passed, {self.counts['FAIL']} failed, {self.counts['skip']} skipped"

    def exit(self) -> None:
        print(self.closing_line(), flush=True)
        sys.exit(1 if self.counts["FAIL"] else 0)


def verdict_of(reason: Skip) -> str:
    return "FAIL" if reason.is_failure else "skip"
