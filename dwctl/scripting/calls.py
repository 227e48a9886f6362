"""Sends RPCs on behalf of the generated methods of the Python client.

Invariant: a call that may change something is never sent twice.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from importlib import import_module
from typing import Any

import grpc
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from dwctl.client import AdminClient, translate
from dwctl.scripting.connections import Connections
from dwd.base.errors import InvalidArgument, Unavailable

PACKAGE = "dwd.pb.admin.v1"


class Method:
    """One method of the admin API."""

    def __init__(self, file: str, service: str, name: str, *, changing: bool) -> None:
        services = import_module(f"{PACKAGE}.{file}_pb2").DESCRIPTOR.services_by_name
        self._descriptor = services[service].methods_by_name[name]
        self._stub = getattr(import_module(f"{PACKAGE}.{file}_pb2_grpc"), f"{service}Stub")
        self._changing = changing

    def call(self, connections: Connections, fields: Mapping[str, Any], seconds: float) -> Any:
        """Sends the RPC, and returns its reply or an iterator over a stream's replies. Raises DwError.

        `seconds` is the timeout of a unary call. Streams have no time limit.
        """
        if self._descriptor.client_streaming:
            return self._send(connections, iter(fields["requests"]), None)
        request = self._build_request(fields)
        if self._descriptor.server_streaming:
            return self._stream(connections, request)
        try:
            return self._send(connections, request, seconds)
        except Unavailable as error:
            if error.code != "dwctl.connection_lost":  # only reads fail with this code
                raise
        return self._send(connections, request, seconds)

    def _build_request(self, fields: Mapping[str, Any]) -> Message:
        request_type = GetMessageClass(self._descriptor.input_type)
        request = request_type()
        for name, value in fields.items():
            # Protobuf would take a string for a list of its letters.
            if isinstance(value, str) and request.DESCRIPTOR.fields_by_name[name].is_repeated:
                raise self._make_argument_error(name, "takes several values, not a string")
            try:
                request.MergeFrom(request_type(**{name: value}))
            except TypeError, ValueError, AttributeError:  # their messages may quote a secret
                raise self._make_argument_error(name, f"does not accept this {type(value).__name__} value") from None
        return request

    def _make_argument_error(self, field: str, problem: str) -> InvalidArgument:
        message = f"argument {field} of {self._descriptor.name} {problem}"
        return InvalidArgument("dwctl.arguments", message, hint="see the method's signature with help()")

    def _get_stub_method(self, admin: AdminClient) -> Any:
        return getattr(self._stub(admin.channel), self._descriptor.name)

    def _send(self, connections: Connections, request: object, seconds: float | None) -> Any:
        with connections.borrow() as admin:
            try:
                return self._get_stub_method(admin)(request, timeout=seconds)
            except grpc.RpcError as error:
                raise translate(error, changing=self._changing, version=admin.version) from None

    def _stream(self, connections: Connections, request: Message) -> Iterator[Any]:
        with connections.borrow() as admin:
            try:
                yield from self._get_stub_method(admin)(request)
            except grpc.RpcError as error:
                raise translate(error, changing=self._changing, version=admin.version) from None
