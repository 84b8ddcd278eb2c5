"""kaskade, a console for Kafka in the terminal: what it shows of topics, groups and records, and what is done with its keys.

The program runs as it is on a screen in memory; keys are pressed as a person would.

Usage: suite_kaskade.py BOOTSTRAP [PATTERN].
"""

import asyncio
import os
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))
os.environ["HOME"] = os.environ["XDG_CONFIG_HOME"] = tempfile.mkdtemp()  # nobody's settings

from confluent_kafka import Consumer, Producer, TopicPartition  # noqa: E402
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic  # noqa: E402
from kaskade.admin import KaskadeAdmin  # noqa: E402
from kaskade.consumer import KaskadeConsumer  # noqa: E402
from kaskade.deserializers import Deserialization  # noqa: E402
from harness import attempts  # noqa: E402
from suite import BOOTSTRAP, equal, main, test, topic_name  # noqa: E402
from textual.widgets import DataTable, Input  # noqa: E402

BASE = {"bootstrap.servers": BOOTSTRAP}
SECONDS = 180


def on_screen(name, app):
    """Registers a coroutine as a test; it is given the program, which has started, and what presses its keys."""

    def register(function):
        async def run():
            topic = new_topic(name)
            made = app(topic)
            async with made.run_test(size=(180, 50)) as keys:
                await function(made, keys, topic)

        test(name)(lambda: asyncio.run(asyncio.wait_for(run(), SECONDS)))
        return function

    return register


def new_topic(name):
    """Three partitions with ten records."""
    topic = topic_name(name)
    admin = AdminClient(BASE)
    admin.create_topics([NewTopic(topic, 3, 1)])[topic].result()
    producer = Producer(BASE)
    for i in range(10):
        producer.produce(topic, f"value {i}", f"key {i}", partition=i % 3, headers=[("n", str(i))])
    equal(producer.flush(SECONDS), 0, "records that were not written")
    return topic


async def until(condition, what):
    """Waits until it is so; says what was awaited when it never is."""
    for _ in attempts(what, SECONDS / 2):
        if condition():
            return
        await asyncio.sleep(0.05)


def row(app, topic):
    """What the list of topics says of one; None as long as it is not in it, or not all of it is known."""
    table = app.screen_stack[0].query_one("#topics-table", DataTable)
    if table.loading or topic not in table.rows:
        return None
    cells = [str(cell).lstrip("≈~") for cell in table.get_row(topic)[1:]]
    return [int(cell) for cell in cells] if all(cell.isdigit() for cell in cells) else None


async def press(app, keys, key, topic, field):
    """Presses a key with the cursor on a topic, and waits for the form or the page that opens."""
    await until(lambda: row(app, topic), f"{topic} is listed with all its figures")
    table = app.query_one("#topics-table", DataTable)
    table.focus()
    table.move_cursor(row=table.get_row_index(topic))
    await keys.pause()
    await keys.press(key)
    await until(lambda: app.screen.query(field), f"{field} opens")


async def fill(app, keys, **values):
    """Types into the fields of a form."""
    for name, value in values.items():
        field = app.screen.query_one(f"#{name}", Input)
        field.focus()
        field.clear()
        await keys.press(*value)


@on_screen("lists-topics-with-records-groups-and-lag", lambda _: KaskadeAdmin(BASE, refresh_interval=0))
async def lists(app, keys, topic):
    member = Consumer({**BASE, "group.id": topic, "auto.offset.reset": "earliest", "enable.auto.commit": False})
    member.subscribe([topic])
    read = await asyncio.to_thread(member.poll, SECONDS / 2)
    equal(read is not None and read.error(), None, "an error of the member")
    member.commit(offsets=[TopicPartition(topic, partition, 1) for partition in range(3)], asynchronous=False)
    await press(app, keys, "ctrl+r", topic, "#topics-table")
    # Partitions, replicas, those in sync, groups, members, records, lag.
    await until(lambda: row(app, topic) == [3, 1, 1, 1, 1, 10, 7], "a group that is seven records behind")
    await press(app, keys, "d", topic, "#topic-details-tabs")
    tables = [table.row_count for table in app.screen.query(DataTable)]
    equal((tables[0], tables[1] > 20, tables[2], tables[3] > 0, tables[4]), (3, True, 1, True, 1),
          "partitions, configs, groups, offsets, members")
    await keys.press("escape")
    member.close()


@on_screen("makes-changes-and-deletes-a-topic", lambda _: KaskadeAdmin(BASE, refresh_interval=0))
async def administers(app, keys, other):
    topic, admin = topic_name("made"), AdminClient(BASE)
    await press(app, keys, "n", other, "#name")
    await fill(app, keys, name=topic, partitions="2", retention="3600000")
    await keys.press("f2")
    await until(lambda: (row(app, topic) or [0])[0] == 2, "two partitions")

    def retention():
        resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
        return admin.describe_configs([resource])[resource].result()["retention.ms"].value

    equal(retention(), "3600000", "retention.ms")
    await press(app, keys, "e", topic, "#retention")
    await fill(app, keys, partitions="4", retention="7200000")
    await keys.press("f2")
    await until(lambda: (row(app, topic) or [0])[0] == 4, "four partitions")
    equal(retention(), "7200000", "retention.ms after it was changed")
    await press(app, keys, "ctrl+d", topic, "#topic-confirmation")
    await fill(app, keys, **{"topic-confirmation": topic})
    await keys.press("enter")
    await until(lambda: topic not in admin.list_topics(timeout=SECONDS).topics, "the topic is gone")


def consumer(topic):
    config = {**BASE, "auto.offset.reset": "earliest"}
    return KaskadeConsumer(topic, config, {}, {}, {}, Deserialization.STRING, Deserialization.STRING)


@on_screen("shows-records", consumer)
async def shows(app, keys, _):
    table = app.query_one("#records-table", DataTable)
    await until(lambda: not table.loading and table.row_count == 10, "ten records")
    shown = sorted((str(key), str(value), int(str(partition)), int(str(offset)))
                   for key, value, _, _, partition, offset, _ in (table.get_row(each) for each in table.rows))
    equal(shown, [(f"key {i}", f"value {i}", i % 3, i // 3) for i in range(10)], "records")


if __name__ == "__main__":
    main()
