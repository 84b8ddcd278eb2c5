"""Builds and calls the load generator in transactions/, for transaction_bench.py and transaction_aborts.py."""

import json
import os
import shlex
import subprocess

from sides import HERE, Side, shell

TIMEOUT_S = 900


class Generator:
    def __init__(self, directory: str) -> None:
        self.program = os.path.join(directory, "transactions")
        source = shlex.quote(os.path.join(HERE, "transactions"))
        shell(f'need_go && "$GO" -C {source} build -o {shlex.quote(self.program)} . >&2')

    def __call__(self, verb: str, side: Side, topic: str, *numbers: int) -> dict[str, float]:
        command = [self.program, verb, str(side.address), topic, *map(str, numbers)]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
        if done.returncode:
            raise RuntimeError(f"`{verb}` failed on {side.name}: {done.stderr.strip()[-500:]}")
        return dict(json.loads(done.stdout))
