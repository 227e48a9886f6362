"""Generates the methods of `dwctl.Client`: one for each method of the admin API, with its fields as keywords."""

from __future__ import annotations

import keyword
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePath
from typing import Any

from google.api import annotations_pb2
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto, MethodDescriptorProto

HEAD = '''
from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Literal

if TYPE_CHECKING:
{imports}

class AdminMethods(ABC):
    """The methods of the admin API. They import their messages at the first call."""

    @abstractmethod
    def _call(self, file: str, service: str, method: str, fields: dict[str, Any], *, changing: bool) -> Any: ...
'''
SCALARS = {
    FieldDescriptorProto.TYPE_STRING: "str",
    FieldDescriptorProto.TYPE_BYTES: "bytes",
    FieldDescriptorProto.TYPE_BOOL: "bool",
    FieldDescriptorProto.TYPE_DOUBLE: "float",
    FieldDescriptorProto.TYPE_FLOAT: "float",
}
READING_VERBS = frozenset({"explain", "get", "list", "plan", "read", "show", "stat"})
"""These methods change nothing, even if their REST route is not a GET."""
Types = Mapping[str, tuple[str, Any]]
"""Maps the full name of a message or enum to its Python name and its descriptor."""


def render_module(files: Sequence[FileDescriptorProto], comments: Mapping[str, str]) -> str:
    """Raises SystemExit if two services have a method of the same name."""
    types: dict[str, tuple[str, Any]] = {}
    for file in files:
        types.update(_walk_types([*file.message_type, *file.enum_type], f".{file.package}", f"{_stem(file)}_pb2"))
    methods: dict[str, str] = {}
    for file in files:
        for service in file.service:
            for method in service.method:
                if method.name in methods:
                    raise SystemExit(f"two admin services have a method {method.name}; rename the new one")
                methods[method.name] = _render_method(file, service.name, method, types, comments)
    imports = "".join(sorted(f"    from dwd.pb.admin.v1 import {_stem(file)}_pb2\n" for file in files))
    return HEAD.format(imports=imports) + "".join(methods[name] for name in sorted(methods))


def split_words(name: str) -> list[str]:
    return [word.lower() for word in re.findall(r"[A-Z][a-z0-9]*", name)]


def _stem(file: FileDescriptorProto) -> str:
    return PurePath(file.name).stem


def _walk_types(descriptors: Sequence[Any], scope: str, python_scope: str) -> Iterator[tuple[str, tuple[str, Any]]]:
    for descriptor in descriptors:
        name, python_name = f"{scope}.{descriptor.name}", f"{python_scope}.{descriptor.name}"
        yield name, (python_name, descriptor)
        if hasattr(descriptor, "nested_type"):
            yield from _walk_types([*descriptor.nested_type, *descriptor.enum_type], name, python_name)


def _render_method(
    file: FileDescriptorProto, service: str, method: MethodDescriptorProto, types: Types, comments: Mapping[str, str]
) -> str:
    words = split_words(method.name)
    (request_name, request), (reply, _) = types[method.input_type], types[method.output_type]
    notes = [comments.get(f"{file.package}.{service}.{method.name}", f"Calls {service}/{method.name}.")]
    if method.client_streaming:
        parameters, values = [f"requests: Iterable[{request_name}]"], ["'requests': requests"]
    else:
        parameters, values = ["*"] if request.field else [], []
        for field in request.field:
            name = field.name + "_" * (keyword.iskeyword(field.name) or field.name == "self")
            parameters.append(f"{name}: {_annotate(field, types)} | None = None")
            values.append(f"{field.name!r}: {name}")
            if note := comments.get(f"{method.input_type[1:]}.{field.name}"):
                notes.append(f"{name}: {note}")
    changing = not method.options.Extensions[annotations_pb2.http].get and words[0] not in READING_VERBS
    result = f"Iterator[{reply}]" if method.server_streaming else reply
    docstring, fields = "\n\n".join(notes), "{" + ", ".join(values) + "}"
    return (
        f"\n    def {'_'.join(words)}({', '.join(['self', *parameters])}) -> {result}:\n"
        f"        {docstring!r}\n"
        f"        return self._call({_stem(file)!r}, {service!r}, {method.name!r}, {fields}, changing={changing})\n"
    )


def _annotate(field: FieldDescriptorProto, types: Types) -> str:
    if field.type == field.TYPE_ENUM:
        name, enum = types[field.type_name]
        annotation = f"{name}.ValueType | Literal{[value.name for value in enum.value]}"
    elif field.type == field.TYPE_MESSAGE:
        annotation, message = types[field.type_name]
        if message.options.map_entry:
            return f"Mapping[{', '.join(_annotate(part, types) for part in message.field)}]"
        annotation += " | dict[str, Any]"
    else:
        annotation = SCALARS.get(field.type, "int")
    return f"Iterable[{annotation}]" if field.label == field.LABEL_REPEATED else annotation
