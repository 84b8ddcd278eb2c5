"""Repeats unmeasured passes until a broker's rates are steady. The caller defines what a pass does."""

import time
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

TOLERANCE = 0.1
# The first pass pays for class loading and new files, so it is never one of the two that are compared.
MIN_PASSES = 3

Rates = Sequence[float]


class Outcome(NamedTuple):
    passes: int
    warm_up_s: float
    unsteady: list[str]  # the workloads whose rates still changed when the time was up

    def __str__(self) -> str:
        state = f"not steady: {'; '.join(self.unsteady)}" if self.unsteady else "steady"
        return f"{self.passes} passes in {self.warm_up_s:.0f} s, {state}"


def is_steady(passes: Sequence[Rates]) -> bool:
    """Whether every rate of the last pass is within the tolerance of the pass before it."""
    if len(passes) < MIN_PASSES:
        return False
    pairs = zip(passes[-2], passes[-1], strict=True)
    return all(before > 0 and abs(after - before) <= TOLERANCE * before for before, after in pairs)


def until_steady(
    workloads: Mapping[str, Callable[[], Rates]], limit_s: float, clock: Callable[[], float] = time.monotonic
) -> Outcome:
    """Runs the workloads in turn, each until it is steady or the time is up, and each at least once."""
    start = clock()
    history: dict[str, list[Rates]] = {name: [] for name in workloads}
    while unsteady := [name for name, passes in history.items() if not is_steady(passes)]:
        name = min(unsteady, key=lambda name: len(history[name]))
        if history[name] and clock() - start >= limit_s:
            break
        history[name].append(workloads[name]())
    return Outcome(sum(map(len, history.values())), round(clock() - start, 1), unsteady)
