"""Repeats unmeasured passes until a broker is steady. The caller defines what a pass does."""

import time
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

TOLERANCE = 0.1
# The first pass pays for class loading and new files, so it is never the only one to compare with.
MIN_PASSES = 3


class Pass(NamedTuple):
    rates: Sequence[float]  # more is better
    compiling: float = 0  # the JIT compilers' share of the broker's CPU time


class Outcome(NamedTuple):
    passes: int
    warm_up_s: float
    unsteady: list[str]  # the workloads that still improved when the time was up

    def __str__(self) -> str:
        state = f"not steady: {'; '.join(self.unsteady)}" if self.unsteady else "steady"
        return f"{self.passes} passes in {self.warm_up_s:.0f} s, {state}"


def is_steady(passes: Sequence[Pass]) -> bool:
    """Whether the last pass neither compiled nor beat an earlier rate by more than the tolerance.

    A slower pass is noise, not warm-up. Rates alone would not do: on a noisy machine, two of a cold JVM can agree.
    """
    if len(passes) < MIN_PASSES:
        return False
    *earlier, last = passes
    best = map(max, zip(*(each.rates for each in earlier), strict=True))
    has_peaked = all(0 < rate <= (1 + TOLERANCE) * before for rate, before in zip(last.rates, best, strict=True))
    return has_peaked and last.compiling <= TOLERANCE


def until_steady(
    workloads: Mapping[str, Callable[[], Pass]], limit_s: float, clock: Callable[[], float] = time.monotonic
) -> Outcome:
    """Runs the workloads in turn, each until it is steady or the time is up, and each at least once."""
    start = clock()
    history: dict[str, list[Pass]] = {name: [] for name in workloads}
    while unsteady := [name for name, passes in history.items() if not is_steady(passes)]:
        name = min(unsteady, key=lambda name: len(history[name]))
        if history[name] and clock() - start >= limit_s:
            break
        history[name].append(workloads[name]())
    return Outcome(sum(map(len, history.values())), round(clock() - start, 1), unsteady)
