"""Usage: python -m standby.warm BOOTSTRAP PROTOCOL. A consumer of the job's group that was started on the standby.

It prints each order that it receives, commits it automatically, and writes no invoice. It exits on a fatal error.
"""

import sys

from confluent_kafka import Consumer

from .records import GROUP, ORDERS, decode

SETTINGS = {
    "group.id": GROUP,
    "auto.offset.reset": "earliest",
    "enable.auto.commit": True,
    "auto.commit.interval.ms": 100,
    "reconnect.backoff.max.ms": 500,
    # Only this log shows a refusal that librdkafka retries.
    "debug": "cgrp",
}


def main(bootstrap, protocol):
    with Consumer(SETTINGS | {"bootstrap.servers": bootstrap, "group.protocol": protocol}) as consumer:
        consumer.subscribe([ORDERS])
        while True:
            if (message := consumer.poll(0.25)) is None:
                continue
            if not message.error():
                print(decode(message.value())[0], flush=True)
            elif message.error().fatal():
                sys.exit(str(message.error()))


if __name__ == "__main__":
    main(*sys.argv[1:])
