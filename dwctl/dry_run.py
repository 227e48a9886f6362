"""The dry run of verbs that have none of their own: it stops at the first change, and says what that would send."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from dwctl.invocation import current
from dwd.base.documents import field_value
from dwd.base.errors import InvalidArgument
from dwd.base.escaping import visible

if TYPE_CHECKING:
    from google.protobuf.message import Message

_SECRET = re.compile(r"secret|token|identity|password|credential")


class Withheld(Exception):
    """Ends a verb in place of its first change. It is no DwError, so that no verb takes it for a failure."""

    def __init__(self, would: str, details: Mapping[str, Any]) -> None:
        super().__init__(would)
        self.would = would
        self.details = details

    def document(self) -> dict[str, Any]:
        return {"dry_run": {"would": self.would, "details": self.details}}

    def lines(self) -> Iterator[str]:
        yield f"would {self.would}"
        for name, value in self.details.items():
            yield f"  {name}: {visible(value) if isinstance(value, str) else json.dumps(value)}"


def withhold(request: Message | Iterator[Message]) -> None:
    """Raises Withheld in a dry run. Of a stream it shows the first message, which names what is sent.

    Raises InvalidArgument if --plan was given and this use of the verb has planned nothing.
    """
    if current().plan and not current().plan_matched:
        raise InvalidArgument("dwctl.no_plan", "this command starts no job, so it has no plan", hint="omit --plan")
    if current().dry_run:
        first = next(request) if isinstance(request, Iterator) else request
        raise Withheld(f"send {first.DESCRIPTOR.name}", _shown_fields(first))


def _shown_fields(message: Message) -> dict[str, Any]:
    """Returns the fields that are set, without secrets and without bytes."""
    fields: dict[str, Any] = {}
    for field, value in message.ListFields():
        if _SECRET.search(field.name):
            fields[field.name] = "(not shown)"
        elif isinstance(value, bytes):
            fields[field.name] = f"({len(value)} bytes)"
        elif field.message_type is None or field.message_type.GetOptions().map_entry:
            fields[field.name] = field_value(message, field)
        else:
            fields[field.name] = [_shown_fields(one) for one in value] if field.is_repeated else _shown_fields(value)
    return fields
