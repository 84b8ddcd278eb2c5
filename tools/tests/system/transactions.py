"""Writes transactions to partition 0 of a topic, with librdkafka: numbers are committed or have no transaction, "aborted" is aborted.

Usage: transactions.py BOOTSTRAP TOPIC

The last number is in a transaction that stays open until a line is read from standard input; a line is printed before and after.
"""

import sys

from confluent_kafka import Producer

bootstrap, topic = sys.argv[1:]
number = 0


def producer(name=None):
    config = {"bootstrap.servers": bootstrap, "linger.ms": 0}
    if name is None:
        return Producer(config)
    made = Producer({**config, "transactional.id": f"{topic}-{name}"})
    made.init_transactions()
    return made


def write(by, value=None, count=3):
    global number
    for _ in range(count):
        by.produce(topic, value or str(number), partition=0)
        number += value is None
    by.flush()


plain, one, two = producer(), producer("one"), producer("two")
write(plain)
one.begin_transaction()
write(one, "aborted")
write(plain)
one.abort_transaction()
one.begin_transaction()
two.begin_transaction()
write(one)
write(two, "aborted")
write(one)
one.commit_transaction()
write(plain)
two.abort_transaction()
write(plain)
one.begin_transaction()
write(one, count=1)
print("open", flush=True)
sys.stdin.readline()
one.commit_transaction()
print("committed", flush=True)
