"""Runs the checks of a suite, each with a deadline.

A suite marks its checks with @check and calls main() at the end. Each check gets a new context and runs in its own
thread. Several checks run at the same time, except those marked `alone`. Each check prints one line, and the last line
is `N passed, N failed, N skipped`.
"""

import argparse
import os
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

from harness.results import Results, Skip, verdict_of
from harness.waiting import Wait, shortened

CHECKS = []
wait_for = Wait(40, every=0.05)


class Check:
    def __init__(self, function, seconds, quick, alone):
        self.name = function.__name__
        self.function = function
        self.seconds = seconds
        self.quick = quick
        self.alone = alone


def check(seconds=60, quick=False, alone=False):
    """Registers a check with its deadline. `quick`: --quick includes it. `alone`: no other check runs at the same
    time."""

    def register(function):
        CHECKS.append(Check(function, seconds, quick, alone))
        return function

    return register


def expect(condition, text):
    if not condition:
        raise AssertionError(text)


def equal(actual, wanted, what):
    if actual != wanted:
        raise AssertionError(f"{what}: {shortened(actual)}, expected {shortened(wanted)}")


def run_in_order(results: Results, steps: Iterable[Callable[[], None]]) -> None:
    """Runs steps that build on each other, up to the first failure."""
    for step in steps:
        started = time.monotonic()
        try:
            step()
        except Exception as error:  # noqa: BLE001
            results.add("FAIL", step.__name__, time.monotonic() - started, f"{type(error).__name__}: {error}{_where(error)}")
            return
        results.add("ok", step.__name__, time.monotonic() - started)


def _where(error):
    frames = [f for f in traceback.extract_tb(error.__traceback__) if not f.filename.endswith("checks.py")]
    frames = [f for f in frames if os.path.dirname(__file__) in os.path.abspath(f.filename)]
    return f" [{os.path.basename(frames[-1].filename)}:{frames[-1].lineno}]" if frames else ""


def _run(one, make_context, results):
    outcome = []

    def body():
        context = None
        try:
            context = make_context(one.name)
            one.function(context)
            outcome.append(("ok", ""))
        except Skip as reason:
            outcome.append((verdict_of(reason), str(reason)))
        except BaseException as error:  # noqa: B902 any exception fails the check
            kind = "" if isinstance(error, AssertionError) else f"{type(error).__name__}: "
            outcome.append(("FAIL", f"{kind}{error}{_where(error)}"))
        finally:
            if hasattr(context, "close"):
                try:
                    context.close()
                except Exception as error:  # noqa: B902
                    print(f"  (cleaning up after {one.name}: {error})", file=sys.stderr)

    started = time.monotonic()
    thread = threading.Thread(target=body, daemon=True, name=one.name)
    thread.start()
    limit = started + one.seconds
    while thread.is_alive() and not outcome and time.monotonic() < limit:
        thread.join(0.1)
    thread.join(10 if outcome else 0)
    took = time.monotonic() - started
    if outcome:
        results.add(outcome[0][0], one.name, took, outcome[0][1])
        return
    frame = sys._current_frames().get(thread.ident)
    stack = traceback.extract_stack(frame) if frame else []
    at = [f"{os.path.basename(f.filename)}:{f.lineno}" for f in stack if os.path.dirname(__file__) in f.filename]
    results.add("FAIL", one.name, took, f"not finished after {one.seconds} s, at {' < '.join(reversed(at[-4:]))}")


def run(make_context, jobs, only="", quick=False):
    """Runs the checks, with those marked `alone` at the end. make_context(check_name) creates the context of each
    check. Returns the results."""
    results, chosen = Results(), selected_checks(only, quick)
    with ThreadPoolExecutor(jobs) as pool:
        for future in [pool.submit(_run, one, make_context, results) for one in chosen if not one.alone]:
            future.result()
    for one in chosen:
        if one.alone:
            _run(one, make_context, results)
    return results


def selected_checks(only, quick):
    if only:
        return [c for c in CHECKS if c.name.startswith(tuple(only.split(",")))]
    return [c for c in CHECKS if c.quick or not quick]


def end(results):
    """Prints the last line and exits, with code 1 if a check failed."""
    print(results.closing_line(), flush=True)
    sys.stderr.flush()
    # A check that has exceeded its deadline may still use a client, so exit without waiting for it.
    os._exit(1 if results.counts["FAIL"] or not any(results.counts.values()) else 0)


def main(make_context, description, jobs=4):
    """Runs the suite. make_context(bootstrap, check_name) creates the context of each check. Exits with code 1 if a
    check failed."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("bootstrap", nargs="?", default="127.0.0.1:9092")
    parser.add_argument("--quick", action="store_true", help="run only the checks that are part of `make test`")
    parser.add_argument("--only", help="comma-separated names, or prefixes of names, of the checks to run")
    parser.add_argument("--jobs", type=int, default=jobs, help="number of checks that run at the same time")
    parser.add_argument("--list", action="store_true", help="list the checks and exit")
    args = parser.parse_args()
    if args.list:
        print("\n".join(c.name for c in selected_checks(args.only, args.quick)))
        return
    end(run(lambda name: make_context(args.bootstrap, name), args.jobs, args.only, args.quick))
