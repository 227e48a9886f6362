"""Generates what follows from the admin API's services: who may call each method, and dwctl's stubs."""

from collections.abc import Sequence
from pathlib import PurePath

from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from google.protobuf.descriptor_pb2 import FileDescriptorProto

OPTIONS_FILE = "dwd/admin/v1/options.proto"
SHORT_NAMES = {
    "admin": ("stub", "pb"),
    "bucket_configuration": ("configuration", "configuration_pb"),
    "consensus": ("raft", "raft_pb"),
    "failover": ("failovers", "failover_pb"),
    "heal": ("healing", "heal_pb"),
    "layout": ("layouts", "layout_pb"),
}
"""The attributes for a stub and its messages, where they are not named after the file."""
STUBS_HEAD = '''
from collections.abc import Callable
from functools import cached_property
from importlib import import_module
from types import ModuleType

import grpc

{imports}

def _make_messages_property(file: str) -> cached_property[ModuleType]:
    return cached_property(lambda _: import_module(f"dwd.pb.admin.v1.{{file}}_pb2"))


def _make_stub_property[Stub](get_class: Callable[[], Callable[[grpc.Channel], Stub]]) -> cached_property[Stub]:
    return cached_property(lambda self: get_class()(self.channel))


class Services:
    """Provides each service's stub and messages, such as `jobs` and `jobs_pb`. They are imported on first use."""

    def __init__(self, channel: grpc.Channel) -> None:
        self.channel = channel

'''


def render_access(files: Sequence[FileDescriptorProto]) -> str:
    """Returns a module with each service's file, and the `access` option of each method that has one.

    A node reads this table at its start, so that it need not import the messages of every service.
    """
    # The option's generated module may be stale or absent, so its types come from the files just compiled.
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(descriptor_pb2.DESCRIPTOR.serialized_pb)
    pool.Add(next(file for file in files if file.name == OPTIONS_FILE))
    access = pool.FindExtensionByName("dwd.admin.v1.access")
    options_type = message_factory.GetMessageClass(access.containing_type)
    lines = ["", "from typing import Any", "", "SERVICES: dict[str, tuple[str, dict[str, dict[str, Any]]]] = {"]
    for file in files:
        for service in file.service:
            lines.append(f"    {service.name!r}: ({PurePath(file.name).stem!r}, {{")
            for method in service.method:
                options = options_type.FromString(method.options.SerializeToString())
                if options.HasExtension(access):
                    fields = json_format.MessageToDict(options.Extensions[access], preserving_proto_field_name=True)
                    lines.append(f"        {method.name!r}: {dict(sorted(fields.items()))!r},")
            lines.append("    }),")
    return "\n".join([*lines, "}\n"])


def render_stubs(files: Sequence[FileDescriptorProto]) -> str:
    """Returns the module with the base class of dwctl's client."""
    imports = attributes = ""
    for file in files:
        stem = PurePath(file.name).stem
        stub, messages = SHORT_NAMES.get(stem, (stem, f"{stem}_pb"))
        if len(file.service) > 1:
            raise SystemExit(f"{file.name} has several services: give each a file, after which its stub is named")
        for service in file.service:
            imports += f"lazy from dwd.pb.admin.v1 import {stem}_pb2_grpc\n"
            attributes += f"    {messages} = _make_messages_property({stem!r})\n"
            attributes += f"    {stub} = _make_stub_property(lambda: {stem}_pb2_grpc.{service.name}Stub)\n"
    return STUBS_HEAD.format(imports=imports) + attributes
