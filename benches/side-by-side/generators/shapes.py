"""The loads of the capacity client (capacity/main.c)."""

from typing import NamedTuple


class Shape(NamedTuple):
    name: str
    partitions: int
    producers: int
    batch_bytes_max: int
    batches: int = 1  # in each request

    def options(self, payload: str) -> list[str]:
        """Those of `capacity produce`. The clock starts when each producer has written to about every partition."""
        warm = self.producers * self.partitions * self.batch_bytes_max
        sizes = [f"producers={self.producers}", f"batches={self.batches}", f"size={self.batch_bytes_max}"]
        return [*sizes, f"warm={warm}", f"payload={payload}"]


# What Java producers send when keys spread their records: four records, or 1.2 kB, for each of many partitions.
KEYED = Shape("keyed", 200, 16, 1300, batches=18)
SMALL = Shape("1k", 48, 32, 1024)
MEDIUM = Shape("16k", 24, 16, 16384)
LARGE = Shape("500k", 12, 4, 500_000)
