"""Describes the machine of a run: its CPUs, file system and sync times."""

import os
import statistics
import subprocess
import tempfile
import time
from typing import Any

from host import disk
from host.tools import progress


def fsync_ms(directory: str, size: int, count: int = 200) -> tuple[float, float]:
    """Median and 99th percentile of the time of writing and fdatasyncing `size` bytes."""
    times = []
    with tempfile.NamedTemporaryFile(dir=directory) as f:
        for _ in range(count):
            start = time.perf_counter()
            os.write(f.fileno(), b"x" * size)
            os.fdatasync(f.fileno())
            times.append((time.perf_counter() - start) * 1e3)
    return statistics.median(times), sorted(times)[int(count * 0.99)]


def machine(directory: str, seconds: float) -> dict[str, Any]:
    """What the sides run on."""
    with open("/proc/cpuinfo") as f:
        model = next((line.split(":")[1].strip() for line in f if line.startswith("model name")), "?")
    about: dict[str, Any] = {"cpus": os.cpu_count(), "model": model, "kernel": os.uname().release, "fdatasync_ms": {}}
    progress(f"{os.cpu_count()} CPUs ({model}), shared by all brokers and the client")
    for size in (4096, 65536, 1 << 20):
        median, worst = fsync_ms(directory, size)
        about["fdatasync_ms"][f"{size // 1024} KiB"] = [round(median, 3), round(worst, 3)]
        progress(f"write + fdatasync of {size // 1024} KiB: p50 {median:.3f} ms, p99 {worst:.3f} ms")
    try:
        about["disk_mb_per_s"] = round(disk.synced_write_rate(directory, seconds / 2), 1)
        progress(f"disk limit, 1 MiB direct writes with fdatasync: {about['disk_mb_per_s']:.0f} MB/s")
    except OSError as error:
        progress(f"disk limit not measured: {error}")
    about["filesystem"] = subprocess.check_output(["df", "--output=fstype", directory], text=True).split()[-1]
    return about
