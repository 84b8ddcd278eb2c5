"""Resident free memory, as this process's own counters show it."""

import fcntl
import mmap
import os
import resource
import sys
import termios
import unittest
from contextlib import suppress
from pathlib import Path
from unittest import mock

from host import memory

SIZE = 300 << 20  # more than one pipe holds


def rss():
    return int(Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE


def faults():
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt


def piped_bytes():
    """Unread bytes in this process's pipes, counted at their reading ends."""
    total = 0
    for number in map(int, os.listdir("/proc/self/fd")):
        with suppress(OSError):
            if number > 2 and fcntl.fcntl(number, fcntl.F_GETFL) == os.O_RDONLY:
                total += int.from_bytes(fcntl.ioctl(number, termios.FIONREAD, bytes(4)), sys.byteorder)
    return total


class Resident(unittest.TestCase):
    @mock.patch.object(memory, "RESIDENT_BYTES_MAX", SIZE)
    def test_every_page_is_touched_and_one_of_each_block_stays_pinned(self):
        rss_before, faults_before, piped_before = rss(), faults(), piped_bytes()
        with memory.resident():
            self.assertGreaterEqual(faults() - faults_before, SIZE // mmap.PAGESIZE)
            self.assertLess(rss() - rss_before, SIZE // 8)
            self.assertEqual(piped_bytes() - piped_before, SIZE // memory.BLOCK_BYTES)
        self.assertEqual(piped_bytes(), piped_before)
