"""Builds a REST endpoint for each admin API method that has a `google.api.http` annotation.

The endpoints use the same servicers and access rules (`dwd.api.plugins.access`) as gRPC.

Source: google/api/http.proto. Fields that are not in the path come in the body, or in the query if there is no body.
"""

import json
import re
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping
from contextlib import aclosing
from typing import Any

from google.api import annotations_pb2
from google.protobuf import json_format, message_factory
from google.protobuf.descriptor import FieldDescriptor, MethodDescriptor
from google.protobuf.message import Message

from dwd.api.admin.rpc.handlers import resolve_method
from dwd.api.admin.rpc.invoker import AdminInvoker
from dwd.api.admin.rpc.middleware.calls import effect_of, populate_request
from dwd.api.admin.tokens import operator_role
from dwd.api.plugins.access import PREFIX, role_name
from dwd.api.plugins.registry import METHODS, SERVICES, service_descriptor
from dwd.api.rest.core.operations import JSON, JSON_LINES, TEXT, Answer, Content, Location, Operation, Parameter, Schema
from dwd.api.rest.core.problems import build_problem_document, encode
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Endpoint, Exchange, Handler
from dwd.api.rest.rpc.examples import EXAMPLES
from dwd.api.rest.rpc.schemas import build_message_schemas, field_schema, format_proto_comment, schema_reference
from dwd.api.s3.exchange import Reply
from dwd.base.documents import as_document, field_value
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.units import KIB
from dwd.base.validation.json_read import Json
from dwd.base.work import Work
from dwd.net.middleware.current import bind_request
from dwd.net.rpc.guard import bind_caller
from dwd.objects.core.content_validator import DOCUMENT_BYTES_MAX
from dwd.runtime.files import Buffer
from dwd.runtime.turns import run_in_steps

_WORDS = re.compile(r"[A-Z][a-z]*")
ITEMS_A_PIECE = 50
BODY_BYTES_MAX = DOCUMENT_BYTES_MAX * 4 // 3 + 64 * KIB
"""The size limit of a request body.

The largest request is TestBucketRules. It carries a base64-encoded object to test against a bucket's content rules.
"""
_BOOLEANS = {"true": True, "false": False}


def admin_endpoints(invoker: AdminInvoker) -> tuple[Endpoint, ...]:
    """Returns an endpoint for each admin API method that has an HTTP path.

    Calling this function imports the protobuf messages of all services.
    """
    offered = [
        method
        for service in sorted(SERVICES)
        for method in service_descriptor(service).methods
        if _get_http_rule(method).WhichOneof("pattern") is not None
    ]
    # Built together, so that a message used in any request has the request schema for every method.
    shared = build_message_schemas(
        [method.input_type for method in offered if _get_http_rule(method).body],
        [method.output_type for method in offered],
    )
    return tuple(
        Endpoint(
            operation=_build_operation(method, shared),
            handle=_make_handler(method, invoker),
            effect=effect_of(_get_short_name(method)),
            method=_get_short_name(method),
        )
        for method in offered
    )


def admin_tags() -> dict[str, str]:
    """Returns the description of each OpenAPI tag. There is one tag per service."""
    services = map(service_descriptor, sorted(SERVICES))
    return {service.name.lower(): format_proto_comment(service.file.name) for service in services}


def encode_json_message(message: Message) -> Work[bytes]:
    """Encodes the message as JSON in the format of `dwd.base.documents`.

    The generator pauses periodically within long lists, so that other tasks can run.
    """
    fields = []
    for field in message.DESCRIPTOR.fields:
        if field.is_repeated and field.message_type is not None and not field.message_type.GetOptions().map_entry:
            items = []
            for number, item in enumerate(getattr(message, field.name), 1):
                items.append(_dump_json(as_document(item)))
                if not number % ITEMS_A_PIECE:
                    yield
            value = f"[{','.join(items)}]"
        else:
            value = _dump_json(field_value(message, field))
        fields.append(f"{_dump_json(field.name)}:{value}")
    return f"{{{','.join(fields)}}}".encode()


def read_body(message: Message, found: dict[str, Json]) -> None:
    """Fills the message from the JSON body. Raises InvalidArgument rest.bad_body."""
    _parse_into_message(message, found, "rest.bad_body", "the body")


def read_query(message: Message, pairs: Iterable[tuple[str, str]]) -> None:
    """Fills the message from the query parameters. Raises InvalidArgument rest.bad_query."""
    document: dict[str, Any] = {}
    fields = dict(_flatten_fields(message.DESCRIPTOR.fields))
    for name, text in pairs:
        field, parent = fields[name], document
        for part in name.split(".")[:-1]:
            parent = parent.setdefault(part, {})
        value = _BOOLEANS.get(text, text) if field.type == FieldDescriptor.TYPE_BOOL else text
        if field.is_repeated:
            parent.setdefault(field.name, []).append(value)
        else:
            parent[field.name] = value
    _parse_into_message(message, document, "rest.bad_query", "the query")


def read_path(message: Message, variables: Mapping[str, str]) -> None:
    """Fills the message from the path variables.

    Raises InvalidArgument rest.bad_path if they are invalid or contradict the body.
    """
    for name, text in variables.items():
        given = getattr(message, name)
        if given and str(given) != text:
            raise InvalidArgument(
                "rest.bad_path",
                f"{name} differs between the path and the body",
                hint="omit fields from the body that are already in the path",
            )
    _parse_into_message(message, dict(variables), "rest.bad_path", "the path")


def _flatten_fields(fields: Iterable[Any], prefix: str = "") -> Iterator[tuple[str, FieldDescriptor]]:
    """Yields query parameters by name. The fields of a nested message get dotted names, such as `filter.bucket`."""
    for field in fields:
        if field.message_type is None or field.is_repeated:
            yield prefix + field.name, field
        else:
            yield from _flatten_fields(field.message_type.fields, f"{prefix}{field.name}.")


def _get_http_rule(method: MethodDescriptor) -> Any:
    """Returns the method's HTTP annotation. It has no URL pattern if only nodes and dwctl call the method."""
    return method.GetOptions().Extensions[annotations_pb2.http]


def _build_operation(method: MethodDescriptor, shared: Mapping[str, Schema]) -> Operation:
    rule = _get_http_rule(method)
    verb = rule.WhichOneof("pattern")
    template = Template(getattr(rule, verb))
    request, answer = method.input_type, method.output_type
    rest = [field for field in request.fields if field.name not in template.variables]
    placed = [(Location.PATH, name, request.fields_by_name[name]) for name in template.variables]
    if not rule.body:
        placed += [(Location.QUERY, name, field) for name, field in _flatten_fields(rest)]
    document = Content(schema=schema_reference(answer))
    streamed = Content(media_type=JSON_LINES, schema=TEXT)
    body = Content(schema=schema_reference(request), example=EXAMPLES.get(method.name), required=False)
    words = " ".join(_WORDS.findall(method.name)).lower()
    text = format_proto_comment(method.full_name)
    if method.server_streaming:
        text += (
            f' Each line is `{{"result": {answer.name}}}`.'
            ' If the stream fails, the last line is `{"error": Problem}`.'
        )
    access = METHODS[PREFIX + _get_short_name(method)]
    return Operation(
        name=words.replace(" ", "_"),
        method=verb.upper(),
        path=template,
        tag=method.containing_service.name.lower(),
        summary=words.capitalize(),
        description=text.strip(),
        parameters=tuple(
            Parameter(
                name=name,
                place=place,
                schema=field_schema(field),
                description=format_proto_comment(field.full_name),
                required=place is Location.PATH,
            )
            for place, name, field in placed
        ),
        body=body if rule.body and rest else None,
        answers={
            200: Answer(
                "One line per change." if method.server_streaming else "Done.",
                streamed if method.server_streaming else document,
            )
        },
        roles=tuple(sorted(map(role_name, access.roles))),
        without_control=access.without_control,
        schemas=shared,
    )


def _get_short_name(method: MethodDescriptor) -> str:
    return f"{method.containing_service.name}/{method.name}"


def _make_handler(method: MethodDescriptor, invoker: AdminInvoker) -> Handler:
    async def handle(exchange: Exchange) -> Reply:
        role, request = operator_role(exchange.bearer.role), message_factory.GetMessageClass(method.input_type)()
        try:
            exchange.refuse_idempotency_key()
            if _get_http_rule(method).body:
                read_body(request, await exchange.read_json_object(BODY_BYTES_MAX))
            else:
                read_query(request, exchange.head.pairs)
            read_path(request, exchange.variables)
        except DwError:
            await invoker.authorize(exchange.request, role, lambda: request)  # a refusal comes first
            raise
        await invoker.authorize(exchange.request, role, lambda: request)
        behaviour = await resolve_method(invoker.servicers, _get_short_name(method))
        populate_request(exchange.request, request)
        await exchange.context.middleware.admit(exchange.request)
        if method.server_streaming:
            lines = _stream_lines(exchange, behaviour(request, None))
            with bind_request(exchange.context.middleware, exchange.request):
                await anext(lines)
            return Reply(headers={"Content-Type": JSON_LINES}, stream=lines)
        with bind_caller(exchange.bearer.peer), bind_request(exchange.context.middleware, exchange.request):
            async with exchange.context.middleware.guard_call(exchange.request):
                answer = await behaviour(request, None)
        return Reply(headers={"Content-Type": JSON}, body=await run_in_steps(encode_json_message(answer)))

    return handle


async def _stream_lines(exchange: Exchange, answers: AsyncGenerator[Message]) -> AsyncGenerator[Buffer]:
    """Yields an empty chunk when the first response arrives, then one JSON line per response.

    An error before the first response is raised. A later DwError becomes the last line.
    """
    begun = False
    with bind_caller(exchange.bearer.peer):
        async with aclosing(answers):
            try:
                async for answer in answers:
                    if not begun:
                        begun = True
                        yield b""
                    yield b'{"result":' + await run_in_steps(encode_json_message(answer)) + b"}\n"
            except DwError as error:
                if not begun:
                    raise
                problem = build_problem_document(error, exchange.request_id, for_operator=True)
                yield encode({"error": problem}) + b"\n"


def _dump_json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def _parse_into_message(message: Message, document: dict[str, Any], code: str, what: str) -> None:
    try:
        json_format.ParseDict(document, message)
    except (json_format.Error, ValueError) as error:
        raise InvalidArgument(code, f"{what} is not valid: {str(error)[:500]}") from None
