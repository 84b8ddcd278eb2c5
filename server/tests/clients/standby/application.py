"""The application: a shop that places orders, and the supervised job of job.py. It uses one site at a time."""

import contextlib
import itertools
import json
import subprocess
import sys
import threading
import time
from typing import NamedTuple

from confluent_kafka import Producer
from harness import PATIENCE_SECONDS, wait_until

from .records import INVOICES, ORDERS, PARTITIONS, encode

ORDERS_PER_SECOND = 20


class Receipt(NamedTuple):
    """The acknowledgement of an order."""

    time: float
    partition: int
    offset: int


class Application:
    def __init__(self, stack, home):
        self.schema_file, self.log = home / "invoice-schema.json", stack.enter_context((home / "job.log").open("ab"))
        self.numbers, self.receipts, self.schemas = itertools.count(), {}, {}
        self.selling, self.stopping = threading.Lock(), threading.Event()
        self.thread = self.job = self.producer = None
        stack.callback(self.kill)

    def use(self, topic, schema):
        self.schemas[topic] = schema
        if topic == INVOICES:
            draft = self.schema_file.with_suffix(".new")
            draft.write_text(json.dumps(schema))
            draft.replace(self.schema_file)

    def start(self, site):
        self.producer = Producer(site.config | {"enable.idempotence": True})
        self.stopping.clear()
        self.thread = threading.Thread(target=self.work, args=[site.address])
        self.thread.start()

    def work(self, address):
        while not self.stopping.wait(1 / ORDERS_PER_SECOND):
            if not self.job or self.job.poll() is not None:
                command = [sys.executable, "-m", "standby.job", address, self.schema_file]
                self.job = subprocess.Popen(command, stdout=self.log, stderr=self.log)
            if self.selling.acquire(blocking=False):
                self.place(next(self.numbers))
                self.selling.release()
            self.producer.poll(0)

    def place(self, order):
        def delivered(error, message):
            if not error:
                self.receipts[order] = Receipt(time.monotonic(), message.partition(), message.offset())

        value = encode(self.schemas[ORDERS], order)
        self.producer.produce(ORDERS, value, partition=order % len(PARTITIONS), on_delivery=delivered)

    def wait_for_orders(self, count=4):
        """Returns once so many orders that were placed after the call are acknowledged."""
        first = next(self.numbers)
        wait_until(lambda: sum(order > first for order in list(self.receipts)) >= count, "orders are acknowledged")

    @contextlib.contextmanager
    def paused(self):
        """No order is placed or in flight meanwhile. The job keeps running."""
        with self.selling:
            assert self.producer.flush(PATIENCE_SECONDS) == 0, "the last orders are not acknowledged"
            yield

    def stop(self):
        """Leaves no order in flight, no open transaction and no member in the group."""
        with self.paused():
            self.stopping.set()
            self.thread.join()
        self.job.terminate()
        self.job.wait(PATIENCE_SECONDS)

    def kill(self):
        self.stopping.set()
        if self.thread:
            self.thread.join()
            self.producer.purge()
            self.producer.flush(0)
        if self.job:
            self.job.kill()
            self.job.wait()
