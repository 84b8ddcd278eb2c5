"""Compiles the files in proto/ with protoc, so that the serializers send the descriptors of real generated code."""

import importlib
import sys
import tempfile
from pathlib import Path

from confluent_kafka.schema_registry.confluent import meta_pb2
from confluent_kafka.schema_registry.confluent.type import decimal_pb2
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, timestamp_pb2
from google.protobuf.message import Message
from google.type import latlng_pb2, money_pb2
from grpc_tools import protoc

SOURCES = Path(__file__).parent / "proto"
FILES = ["shop/address.proto", "shop/order.proto", "shop/customer.proto"]
BUILT_IN = [descriptor_pb2, timestamp_pb2, latlng_pb2, money_pb2, meta_pb2, decimal_pb2]


def compile_and_import() -> bytes:
    """Imports the generated Python modules, and returns a FileDescriptorSet for JavaScript."""
    built_in = descriptor_pb2.FileDescriptorSet()
    for module in BUILT_IN:
        module.DESCRIPTOR.CopyToProto(built_in.file.add())
    # The generated code imports Confluent's modules by the paths of their files.
    sys.modules["confluent"] = importlib.import_module("confluent_kafka.schema_registry.confluent")
    sys.modules["confluent.meta_pb2"], sys.modules["confluent.type.decimal_pb2"] = meta_pb2, decimal_pb2
    with tempfile.TemporaryDirectory() as directory:
        imports, output = Path(directory, "imports"), Path(directory, "output")
        imports.write_bytes(built_in.SerializeToString())
        inputs = [f"-I{SOURCES}", f"--descriptor_set_in={imports}", *FILES]
        outputs = [f"--python_out={directory}", f"--descriptor_set_out={output}", "--include_imports"]
        assert protoc.main(["protoc", *outputs, *inputs]) == 0, "protoc failed"
        sys.path.append(directory)
        importlib.import_module("shop.customer_pb2")
        sys.path.remove(directory)
        return output.read_bytes()


DESCRIPTOR_SET = compile_and_import()


def text(file: str) -> str:
    return (SOURCES / file).read_text()


def message_class(name: str) -> type[Message]:
    return message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName(name))
