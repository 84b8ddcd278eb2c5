"""Runs a plan, or those of its steps whose name contains TEXT together with the steps that they need.

Usage: python3 -m checks test|system|soak|full|lint|docs|reference [TEXT]
"""

import os
import shutil
import sys
import tempfile
from pathlib import Path

from checks import full, plan, rust, soak
from checks.runner import Budget, Runner, Step, as_root

PLANS = {
    "test": plan.test,
    "system": plan.system,
    "soak": soak.soak,
    "full": full.full,
    "lint": plan.lint,
    "docs": plan.docs,
    "reference": plan.reference,
}
NEED_ROOT = ("system", "soak", "full")


def budget_of(name: str) -> Budget | None:
    """What a tier may take on two slow cores with the prebuilt RocksDB. Exceeding it is reported, and is no failure."""
    if name == "test":
        return Budget(25 if os.path.exists(rust.JANGBU) else 40)
    if name == "system":
        return Budget(60, spent_seconds=float(os.environ.get("JANGBU_TIER_SPENT_SECONDS", 0)))
    return None


def select(steps: list[Step], text: str) -> list[Step]:
    wanted = {step.name for step in steps if text in step.name}
    for step in reversed(steps):
        if step.name in wanted:
            wanted.update(step.needs)
    return [step for step in steps if step.name in wanted]


def keep_logs(temporary: Path, kept: Path) -> None:
    """Saves the logs that failed suites have left behind. RocksDB's write-ahead logs have numbers for names."""
    shutil.rmtree(kept, ignore_errors=True)
    for log in temporary.rglob("*.log"):
        if not log.stem.isdigit() and log.is_file() and os.access(log, os.R_OK):
            copy = kept / log.relative_to(temporary)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(log, copy)


def main(name: str, text: str = "") -> int:
    every_step = PLANS[name]()
    steps = select(every_step, text)
    if not steps:
        sys.exit(
            "\n  ".join([f"error: no step name contains {text!r}; the steps are:", *(it.name for it in every_step)])
        )
    logs = rust.TARGET / "test-logs"
    logs.mkdir(parents=True, exist_ok=True)
    uses_sudo = name in NEED_ROOT and os.geteuid() != 0
    capacity = plan.CAPACITY_PER_CORE * len(os.sched_getaffinity(0))
    # One directory for all temporary files, so that a killed step leaves none. The package test's user must traverse it.
    temporary = os.environ["TMPDIR"] = tempfile.mkdtemp(prefix="jangbu-")
    os.chmod(temporary, 0o711)
    try:
        code = Runner(steps, capacity, logs, uses_sudo, budget_of(name)).run()
        if code:
            keep_logs(Path(temporary), logs / f"failed-{name}")
        return code
    finally:
        shutil.rmtree(temporary, ignore_errors=True)
        if uses_sudo and os.path.exists(temporary):
            as_root("rm", "-rf", "--one-file-system", temporary)


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3) or sys.argv[1] not in PLANS:
        sys.exit(__doc__)
    sys.exit(main(*sys.argv[1:]))
