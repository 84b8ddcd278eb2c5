"""Runs loads in alternating order, so that drift of the machine affects all of them alike."""

import os
import time
from collections.abc import Callable, Iterable, Mapping

from brokers.sides import Side
from host.tools import progress
from reports.stats import Row, Sample, digits, medians, paired_ratios

Loads = Mapping[str, Callable[[], Sample]]


def in_turn[T](number: int, sides: Iterable[T]) -> list[T]:
    """The order in that round."""
    return list(sides)[:: -1 if number % 2 else 1]


def alternate(rounds: int, loads: Loads, sync: bool = True) -> dict[str, list[Sample]]:
    """Runs each load once per round. With `sync`, dirty pages are written back before each."""
    samples: dict[str, list[Sample]] = {name: [] for name in loads}
    for number in range(rounds):
        for name in in_turn(number, loads):
            if sync:
                os.sync()
            samples[name].append(loads[name]())
            values = ", ".join(f"{key} {digits(value)}" for key, value in samples[name][-1].items())
            progress(f"  round {number + 1} of {rounds}, {name}: {values}")
    return samples


def after_warm_up(what: str, rounds: int, loads: Loads, sync: bool = True) -> dict[str, list[Sample]]:
    """`alternate`, after one round that does not count."""
    progress(f"{what}: warm-up")
    alternate(1, loads, sync)
    progress(what)
    return alternate(rounds, loads, sync)


def compare_rates(what: str, rounds: int, loads: Loads) -> Row:
    """The medians of two `timed` loads on one node, and the first one's rate over the second's."""
    os.sync()
    samples = after_warm_up(what, rounds, loads, sync=False)
    first, second = samples.values()
    return paired_ratios(first, second, "per_s") | {name: medians(each) for name, each in samples.items()}


def timed(node: Side, run: Callable[[], int]) -> Sample:
    """Measures a load in this process that returns its number of operations."""
    began, node_cpu, client_cpu = time.monotonic(), node.cpu(), time.process_time()
    count = run()
    seconds = time.monotonic() - began
    return {
        "per_s": count / seconds,
        "node_cores": (node.cpu() - node_cpu) / seconds,
        "client_cores": (time.process_time() - client_cpu) / seconds,
    }


def about_run(settings: object, began: float) -> Row:
    return {"settings": vars(settings), "cores": os.cpu_count(), "run_s": time.monotonic() - began}
