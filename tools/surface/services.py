"""What a running node offers: settings, gRPC methods, routes, S3 operations, metrics, alerts and SQL tables."""

import inspect
import typing
from collections.abc import Iterator
from itertools import chain
from typing import Any
from unittest.mock import MagicMock

from google.protobuf.descriptor_pb2 import FieldDescriptorProto

from tools.surface.places import PUBLIC_PROTOBUF, Place
from tools.surface.sources import Sources


def lines(sources: Sources) -> Iterator[str]:
    yield from chain(_node_settings(), _grpc(sources), _routes(sources), _metrics(sources))
    for setting in Place.CLUSTER_SETTINGS.get().values():
        yield f"setting {setting.name}"
        if setting.per:
            yield f"setting {setting.name} per {setting.per}"
    # Names that end in "Setting" are not of the S3 API. They stand for whatever is answered with a default.
    yield from (f"s3 {one.value}" for one in Place.S3_OPERATIONS.get() if not one.value.endswith("Setting"))
    yield from (f"alert {rule.name}" for rule in Place.ALERTS.get()())
    for table in Place.SQL_TABLES.get()():
        yield from (f"sql {table.name}.{column.name}" for column in table.columns)


def _node_settings() -> Iterator[str]:
    """The keys of dwd.toml, under their former names too."""
    keys = []
    for section, field in Place.NODE_SETTINGS.get().model_fields.items():
        model = next(iter(typing.get_args(field.annotation)), field.annotation)
        keys += [f"{section}.{key}" for key in model.model_fields]
    for former, now in Place.RENAMINGS.get().items():
        keys += [former + key.removeprefix(now) for key in keys if f"{key}.".startswith(f"{now}.")]
    return (f"config {key}" for key in keys)


def _grpc(sources: Sources) -> Iterator[str]:
    for module in sources.imported(r"AddSerializedFile"):
        file = module.DESCRIPTOR
        if not file.package.startswith(PUBLIC_PROTOBUF):
            continue
        yield from _types(file.message_types_by_name.values(), file.enum_types_by_name.values())
        for method in (method for service in file.services_by_name.values() for method in service.methods):
            request = "stream " * method.client_streaming + method.input_type.name
            reply = "stream " * method.server_streaming + method.output_type.name
            yield f"grpc {method.full_name}({request}) returns {reply}"
            for option, rule in method.GetOptions().ListFields():
                if option.full_name == "google.api.http":
                    verb = rule.WhichOneof("pattern")
                    yield f"route {verb.upper()} {getattr(rule, verb)} calls {method.name}"


def _types(messages: Any, enums: Any) -> Iterator[str]:
    """The names of fields are also those of the JSON that REST and dwctl give."""
    yield from (f"grpc {enum.full_name}.{value.name} = {value.number}" for enum in enums for value in enum.values)
    for message in messages:
        for field in message.fields:
            named = field.message_type or field.enum_type
            kind = named.name if named else FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
            yield f"grpc {field.full_name} = {field.number} {'repeated ' * field.is_repeated}{kind}"
            if not (field.has_presence or field.is_repeated):
                yield f"grpc {field.full_name} is never null"
        yield from _types(message.nested_types, message.enum_types)


def _routes(sources: Sources) -> Iterator[str]:
    """The routes that are not made from gRPC methods."""
    kind = Place.REST_OPERATION.get()
    modules = sources.imported(rf"= {kind.__name__}\(\n")
    operations = [one for module in modules for one in vars(module).values() if isinstance(one, kind)]
    for make in (Place.PROBES.get(), Place.REGION_PROBES.get()):
        operations += [one.operation for one in make(*(MagicMock() for _ in inspect.signature(make).parameters))]
    for one in operations:
        route = f"route {one.method} {one.path.text}"
        yield route
        for parameter in one.parameters:
            yield f"{route} takes {parameter.place.value} {parameter.name}"
            if parameter.required:
                yield f"{route} requires {parameter.place.value} {parameter.name}"
        if one.body:
            yield from (f"{route} takes {path}" for path in _fields(one.body.schema, one.schemas, ""))
        for status, answer in one.answers.items():
            yield f"{route} answers {status}"
            paths = _fields(answer.content.schema, one.schemas, "") if answer.content else ()
            yield from (f"{route} answers {status} with {name}" for name in (*answer.headers, *paths))


def _fields(schema: Any, named: Any, at: str) -> Iterator[str]:
    schema = named.get(schema.get("$ref", "").rpartition("/")[2], schema)
    if "items" in schema:
        yield from _fields(schema["items"], named, f"{at}[]")
    for name, inner in schema.get("properties", {}).items():
        yield f"{at}.{name}"
        yield from _fields(inner, named, f"{at}.{name}")


def _metrics(sources: Sources) -> Iterator[str]:
    """Metrics have one name in Prometheus, and another in OpenTelemetry and dwctl."""
    list(sources.imported(r'\b(counter|gauge|histogram)\(\s*"dwd\.'))
    name_of = Place.PROMETHEUS_NAME.get()
    for one in Place.INSTRUMENTS.get()():
        yield f"metric {one.name}"
    for one in (*Place.INSTRUMENTS.get()(), *Place.STANDARD_METRICS.get()(0.0)):
        yield f"metric {name_of(one)} is a {_kind(one)}"
        yield from (f"metric {name_of(one)} has {label}" for label in getattr(one, "labels", ()))


def _kind(instrument: Any) -> str:
    names = [kind.__name__.lower() for kind in type(instrument).__mro__]
    return next(name for name in names if name in {"counter", "gauge", "histogram"})
