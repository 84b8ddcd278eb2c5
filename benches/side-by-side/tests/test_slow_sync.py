"""The preloaded library delays every kind of sync, and nothing else."""

import os
import subprocess
import sys
import tempfile
import unittest

from host.slow_sync import SlowSync

# A Python that was built for an old glibc has neither pwritev2 nor its flags.
PRELUDE = """
import ctypes, mmap, os, sys
RWF_DSYNC, RWF_SYNC = 2, 4
def pwritev2(name, flags):
    byte = ctypes.create_string_buffer(1)
    iovec = (ctypes.c_size_t * 2)(ctypes.addressof(byte), 1)
    assert ctypes.CDLL(None)[name](plain, iovec, 1, ctypes.c_int64(0), flags) == 1
plain = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
dsync, sync = (os.open(sys.argv[1], os.O_RDWR | flag) for flag in (os.O_DSYNC, os.O_SYNC))
os.ftruncate(plain, 4096)
"""
DELAYED = {
    "os.fsync(plain); os.fdatasync(plain)": 2,
    "mmap.mmap(plain, 0).flush()": 1,
    "os.write(dsync, b'a'); os.writev(sync, [b'a'])": 2,
    "os.pwrite(dsync, b'a', 0); os.pwritev(sync, [b'a'], 0)": 2,
    "pwritev2('pwritev2', RWF_DSYNC); pwritev2('pwritev64v2', RWF_SYNC)": 2,
    "os.write(plain, b'a'); os.pwrite(plain, b'a', 0); os.pwritev(plain, [b'a'], 0); os.read(dsync, 1)": 0,
}


class SlowSyncTest(unittest.TestCase):
    def test_syncs_are_delayed(self):
        with tempfile.TemporaryDirectory() as folder:
            slow = SlowSync(folder)
            for calls, count in DELAYED.items():
                with self.subTest(calls), slow.delay(1):
                    command = [sys.executable, "-c", PRELUDE + calls, f"{folder}/file"]
                    subprocess.run(command, env=os.environ | slow.environment, check=True)
                    self.assertEqual(slow.delayed_syncs(), count)
