"""ListOffsets for the earliest local offset (KIP-405), which librdkafka cannot request."""

import socket
import struct


def local_start(address: str, topic: str, partition: int = 0) -> int:
    """-1 if the broker at `address` returns an error."""
    name = bytes([len(topic) + 1]) + topic.encode()
    request = struct.pack(">hhihxibb", 2, 8, 0, 0, -1, 0, 2) + name + struct.pack(">biiq3x", 2, partition, -1, -4)
    host, port = address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), 180) as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(request)) + request)
        response = stream.read(int.from_bytes(stream.read(4)))
    error, _, offset = struct.unpack_from(">hqq", response, 15 + len(name))
    return -1 if error else int(offset)
