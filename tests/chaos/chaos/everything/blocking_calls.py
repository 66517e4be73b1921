"""Calls of librdkafka that can block forever and ignore their timeout (docs/using/transactions.md)."""

import threading
from collections.abc import Callable
from concurrent.futures import Future


def call_or_abandon[T](call: Callable[[], T], seconds: float) -> T:
    """Gives the call a thread. After a TimeoutError, its client must not be used again."""
    outcome: Future[T] = Future()

    def work() -> None:
        try:
            outcome.set_result(call())
        except Exception as error:  # noqa: BLE001 the caller gets it
            outcome.set_exception(error)

    threading.Thread(target=work, daemon=True).start()
    return outcome.result(seconds)
