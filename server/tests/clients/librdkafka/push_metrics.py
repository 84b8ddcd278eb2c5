"""Runs a librdkafka producer until the metrics it pushes (KIP-714) appear on /metrics, and prints them.

Usage: push_metrics.py BOOTSTRAP HTTP CLIENT_ID TOPIC. A subscription must match CLIENT_ID.
"""

import sys
import time
import urllib.request

from confluent_kafka import Producer

TIMEOUT_SECONDS = 60


def pushed(http: str, client_id: str) -> list[str]:
    with urllib.request.urlopen(f"http://{http}/metrics", timeout=10) as page:
        return [line for line in page.read().decode().splitlines() if f'client_id="{client_id}"' in line]


def main() -> int:
    bootstrap, http, client_id, topic = sys.argv[1:]
    producer = Producer({"bootstrap.servers": bootstrap, "client.id": client_id})
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (lines := pushed(http, client_id)) and time.monotonic() < deadline:
        producer.produce(topic, b"value")
        producer.flush(10)
        producer.poll(0.1)
    print("\n".join(lines))
    return int(not lines)


if __name__ == "__main__":
    sys.exit(main())
