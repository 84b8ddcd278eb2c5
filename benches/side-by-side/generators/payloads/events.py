"""The payload of the traffic suite: seeded web-shop events of about 300 bytes, one JSON object per line.

Each has a unique ID and random fields, so that it compresses like production data and not like a repeated template.
"""

import itertools
import json
import random
from collections.abc import Iterator

COUNT = 100_003  # a prime, so that a partition receives every event before one repeats
TYPES = ("page_view", "page_view", "page_view", "search", "add_to_cart", "checkout", "purchase")
CATEGORIES = ("books", "garden", "kitchen", "music", "outdoor", "shoes", "tools", "toys")
MARKETS = (("US", "USD"), ("DE", "EUR"), ("FR", "EUR"), ("GB", "GBP"), ("JP", "JPY"), ("KR", "KRW"))
DEVICES = (("android", "chrome"), ("ios", "safari"), ("windows", "edge"), ("linux", "firefox"))
REFERRERS = ("direct", "search", "newsletter", "social")


def event(number: int, source: random.Random) -> str:
    country, currency = source.choice(MARKETS)
    system, browser = source.choice(DEVICES)
    fields = {
        "event_id": f"{source.getrandbits(64):016x}",
        "timestamp": 1_760_000_000_000 + 7 * number + source.randrange(7),
        "type": source.choice(TYPES),
        "user_id": source.randrange(1_000_000),
        "session": f"{source.getrandbits(32):08x}",
        "path": f"/products/{source.choice(CATEGORIES)}/{source.randrange(50_000)}",
        "referrer": source.choice(REFERRERS),
        "device": {"os": system, "browser": browser},
        "country": country,
        "currency": currency,
        "price_cents": source.randrange(20_000),
        "quantity": source.randrange(1, 5),
        "duration_ms": source.randrange(3000),
    }
    return json.dumps(fields, separators=(",", ":"))


def stream() -> Iterator[bytes]:
    source = random.Random(1)
    return (event(number, source).encode() for number in itertools.count())


def write(path: str) -> None:
    with open(path, "wb") as lines:
        lines.writelines(line + b"\n" for line in itertools.islice(stream(), COUNT))
