"""The report of a long run: what was done when, in the time zone of the nodes' logs, and how it ended."""

import datetime
import signal
import sys
import traceback
from collections.abc import Callable

from harness import Failed


class History:
    def __init__(self) -> None:
        self.lines: list[str] = []

    def note(self, text: str) -> None:
        self.lines.append(f"# {datetime.datetime.now(datetime.UTC):%H:%M:%S.%f}"[:-3] + f" {text}")
        print(self.lines[-1], flush=True)


def conclude(name: str, test: Callable[[], None], advice: str = "") -> bool:
    """Runs a test and prints its `ok` or `FAIL` line. Returns whether it passed."""
    # An exception, unlike the default action, unmounts and deletes the disks.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        test()
    except Exception as error:
        if not isinstance(error, Failed):
            traceback.print_exc()
        reason = " ".join(f"{error if isinstance(error, Failed) else repr(error)} {advice}".split())
        print(f"FAIL {name}: {reason}", flush=True)
        return False
    print(f"ok {name}", flush=True)
    return True
