"""Implements the generic --dry-run: stops at a command's first change and shows the request it would send."""

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

lazy from google.protobuf.message import Message

from dwctl.invocation import current_invocation
from dwd.base.documents import field_value
from dwd.base.errors import InvalidArgument
from dwd.base.escaping import escape_invisible

_SECRET = re.compile(r"secret|token|identity|password|credential|private_key|^chain$")
"""The fields that may hold a secret. One file may hold both a certificate chain and its key."""


class Withheld(Exception):
    """Stops a command in a dry run, just before its first change.

    This is not a DwError, so commands do not treat it as a failure.
    """

    def __init__(self, would: str, details: Mapping[str, Any]) -> None:
        super().__init__(would)
        self.would = would
        self.details = details

    def document(self) -> dict[str, Any]:
        return {"dry_run": {"would": self.would, "details": self.details}}

    def lines(self) -> Iterator[str]:
        yield f"would {self.would}"
        for name, value in self.details.items():
            yield f"  {name}: {escape_invisible(value) if isinstance(value, str) else json.dumps(value)}"


def stop_if_dry_run(request: Message | Iterator[Message]) -> None:
    """Stops a dry run before `request` is sent, by raising Withheld with a description of the request.

    A streamed request is described by its first message, which names the upload.

    Also raises InvalidArgument if --plan was given and the command has not checked a job's plan against it. --plan
    approves only the job with that plan, so it permits no other change.
    """
    if current_invocation().plan and not current_invocation().plan_matched:
        raise InvalidArgument("dwctl.no_plan", "this command starts no job, so it has no plan", hint="omit --plan")
    if current_invocation().dry_run:
        first = next(request) if isinstance(request, Iterator) else request
        raise Withheld(f"send {first.DESCRIPTOR.name}", _redact_fields(first))


def _redact_fields(message: Message) -> dict[str, Any]:
    """Returns the fields that are set, with secrets replaced by a placeholder and binary values by their length."""
    fields: dict[str, Any] = {}
    for field, value in message.ListFields():
        if _SECRET.search(field.name):
            fields[field.name] = "(not shown)"
        elif isinstance(value, bytes):
            fields[field.name] = f"({len(value)} bytes)"
        elif field.message_type is None or field.message_type.GetOptions().map_entry:
            fields[field.name] = field_value(message, field)
        else:
            fields[field.name] = (
                [_redact_fields(item) for item in value] if field.is_repeated else _redact_fields(value)
            )
    return fields
