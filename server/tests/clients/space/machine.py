"""A node on a tmpfs of its own, and the watch over the space budget: it never runs out of space by its own writes."""

import collections
import contextlib
import errno
import os
import shutil
import threading
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from cluster.network import Place, run
from cluster.nodes import addresses
from harness import Failed, Node

from space.batches import needles_in

MIB = 1 << 20


class Machine(Node):
    def __init__(self, binary: str, home: Path, place: Place, size: int, settings: Mapping[str, int]) -> None:
        self.root, self.size, self.settings = home / f"disk{place.number}", size, settings
        data, log = self.root / "data", home / f"node{place.number}.log"
        super().__init__(binary, data, log, number=place.number, launcher=place.enter, **addresses(place))
        self.root.mkdir()
        run("mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", str(self.root))
        self.foreign_file = self.root / "foreign"
        # Whether the next exit is the test's doing.
        self.may_exit = False
        self.least_free, self.log_checked = size, 0
        self.is_watched, self.watch_lock = True, threading.Lock()
        threading.Thread(target=self.watch, daemon=True).start()

    def start(self) -> None:
        path = self.log.with_suffix(".toml")
        path.write_text("".join(f"{key} = {value}\n" for key, value in self.settings.items()))
        self.flags = ["--config", str(path)]
        super().start()

    def watch(self) -> None:
        while True:
            with self.watch_lock:
                if self.is_watched:
                    self.least_free = min(self.least_free, shutil.disk_usage(self.root).free)
            time.sleep(0.01)

    def supervise(self) -> None:
        """Restarts the node after an intended exit. Raises `Failed` after any other, a panic or its own ENOSPC."""
        has_exited, end = not self.runs(), self.log_end()
        lines, self.log_checked = self.logged(self.log_checked).splitlines(), end
        for line in lines:
            if "panicked at" in line:
                raise Failed(f"{self}: {line}")
            if self.is_watched and os.strerror(errno.ENOSPC) in line:
                raise Failed(f"budget: {self} reached ENOSPC by its own writes: {line}")
        if not self.least_free:
            raise Failed(f"budget: {self} took the last byte of its disk: {self.breakdown()}")
        if has_exited:
            if not self.may_exit:
                raise Failed(f"availability: {self} exited with {self.process.returncode}: {self.log_tail()}")
            self.may_exit = False
            self.start()

    def crash(self) -> None:
        self.may_exit = True
        self.kill()

    def take_last_byte(self) -> None:
        with self.watch_lock:
            self.is_watched = False
        with open(self.foreign_file, "ab", buffering=0) as file:
            try:
                while True:
                    file.write(bytes(MIB))
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise

    def remove_foreign_file(self) -> None:
        self.foreign_file.unlink()
        self.log_checked, self.is_watched = self.log_end(), True

    def used_bytes(self) -> int:
        """Allocated blocks, including those of files that are unlinked but open."""
        foreign = self.foreign_file.stat().st_blocks * 512 if self.foreign_file.exists() else 0
        return shutil.disk_usage(self.root).used - foreign

    def files(self) -> Iterator[Path]:
        return (Path(folder, name) for folder, _, names in os.walk(self.data) for name in names)

    def breakdown(self) -> str:
        sizes: collections.Counter[str] = collections.Counter()
        for path in self.files():
            with contextlib.suppress(FileNotFoundError):
                sizes[path.suffix or path.name.rstrip("-0123456789")] += path.stat().st_blocks * 512
        return ", ".join(f"{kind} {size / MIB:.1f} MiB" for kind, size in sizes.most_common(5))

    def needles(self) -> dict[bytes, str]:
        """A file for each needle on disk. Files that appear meanwhile are read too, since records move."""
        found, done = {}, set()
        for _ in range(4):
            for path in set(self.files()) - done:
                done.add(path)
                with contextlib.suppress(FileNotFoundError):
                    found.update(dict.fromkeys(needles_in(path.read_bytes()), path.name))
        return found

    def remove(self) -> None:
        self.kill()
        with self.watch_lock:
            self.is_watched = False
        run("umount", "-l", str(self.root))
