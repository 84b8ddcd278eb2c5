"""Proxies in front of the peer ports that delay or silence single connections, which needs no kernel support."""

import asyncio
import contextlib
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

# Field numbers of `Hello` in server/base/proto/peer.proto.
NODE_FIELD, LANE_FIELD = 3, 7
FRAME_HEADER_BYTES, LENGTH_DELIMITED = 8, 2


@dataclass
class Link:
    """One peer connection. A silent one stays open and delivers nothing."""

    source: int
    target: int
    lane: int
    is_silent: bool = False


def varint(data: Iterator[int]) -> int:
    value = 0
    for position, byte in enumerate(data):
        value |= (byte & 0x7F) << (7 * position)
        if not byte & 0x80:
            break
    return value


def identify(hello: bytes, target: int) -> Link:
    data, numbers = iter(hello[FRAME_HEADER_BYTES:]), {}
    while tag := varint(data):
        field, wire_type = divmod(tag, 8)
        numbers[field] = varint(data)
        for _ in range(numbers[field] if wire_type == LENGTH_DELIMITED else 0):
            next(data)
    return Link(numbers.get(NODE_FIELD, -1), target, numbers.get(LANE_FIELD, 0))


class Proxies:
    """`delay` gives the seconds that a link takes each way, and `is_cut` silences links, new ones too."""

    def __init__(self) -> None:
        self.links: list[Link] = []
        self.delay: Callable[[Link], float] = lambda _: 0
        self.is_cut: Callable[[Link], bool] = lambda _: False
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def add(self, node: int, host: str, front: int, back: int) -> None:
        server = asyncio.start_server(partial(self.accept, node, (host, back)), host, front)
        asyncio.run_coroutine_threadsafe(server, self.loop).result()

    async def accept(
        self, node: int, back: tuple[str, int], requests: asyncio.StreamReader, caller: asyncio.StreamWriter
    ) -> None:
        with contextlib.closing(caller), contextlib.suppress(OSError, EOFError):
            length = await requests.readexactly(4)
            hello = await requests.readexactly(int.from_bytes(length, "big"))
            link = identify(hello, node)
            self.links.append(link)
            responses, callee = await asyncio.open_connection(*back)
            await asyncio.gather(self.copy(link, requests, callee, length + hello), self.copy(link, responses, caller))

    async def copy(
        self, link: Link, source: asyncio.StreamReader, sink: asyncio.StreamWriter, first: bytes = b""
    ) -> None:
        async def deliver(chunk: bytes, previous: asyncio.Task[None] | None) -> None:
            await asyncio.sleep(self.delay(link))
            if previous:
                await previous
            link.is_silent |= self.is_cut(link)
            if not link.is_silent and not sink.is_closing():
                sink.write(chunk)

        last = asyncio.create_task(deliver(first, None))
        with contextlib.suppress(OSError):
            while chunk := await source.read(1 << 16):
                last = asyncio.create_task(deliver(chunk, last))
        await last
        sink.close()
