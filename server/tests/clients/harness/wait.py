"""Polling with a deadline. `attempts` is the loop; `wait_until` and `wait_while` are its two common uses."""

import time
from collections.abc import Callable, Iterator

# The default bound on anything that must happen eventually. It is generous because tests share the machine.
PATIENCE_SECONDS = 120
# The awaited state, for the failure message. A function is called only on a timeout, so it can report the last state.
Description = str | Callable[[], str]


class Failed(AssertionError):
    """A check failed, and the message explains it without a traceback."""


def attempts(what: Description, seconds: float, pause: float = 0, pause_max: float = 0) -> Iterator[None]:
    """Yields until the caller leaves the loop, and raises `Failed` after `seconds`. The pause grows to `pause_max`."""
    deadline = time.monotonic() + seconds
    while True:
        yield
        if time.monotonic() > deadline:
            raise Failed(f"{what() if callable(what) else what}: not within {seconds} s")
        time.sleep(pause)
        pause = max(pause, min(pause_max, pause * 1.5))


def wait_until(
    condition: Callable[[], object], what: Description, seconds: float = PATIENCE_SECONDS, pause: float = 0.05
) -> None:
    """Polls until `condition` is true. Any exception ends the wait."""
    for _ in attempts(what, seconds, pause):
        if condition():
            return


def wait_while(
    problem: Callable[[], object], what: str, seconds: float = PATIENCE_SECONDS, pause_max: float = 0.5
) -> None:
    """Polls while `problem` returns one, and reports the last on a timeout. An `OSError` counts as a problem."""
    found: object = None

    def describe() -> str:
        return f"{what} ({found})"

    for _ in attempts(describe, seconds, 0.05, pause_max):
        try:
            found = problem()
        except OSError as error:
            found = f"{type(error).__name__}: {error}"
        if not found:
            return
