"""Field types and validation shared by the entries of a configuration file."""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Annotated, Any

from pydantic import AwareDatetime, BeforeValidator, Field, JsonValue, SecretStr, ValidationError, WrapValidator

from dwd.api.admin.kinds.handler import InvalidField, Secret
from dwd.base.errors import InvalidArgument
from dwd.base.instants import parse_time
from dwd.base.quantities import convert_to_unit, parse_bytes, parse_duration, parse_rate
from dwd.base.units import DAY_MS, format_instant
from dwd.objects.access.document import decode_policy_text

_PLAIN_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9._-]{0,62}")
_SOME_UNIX_MS = 20_000 * DAY_MS


def parse_number_with(parse: Callable[[str], object], number: Any = int) -> BeforeValidator:
    """Returns a validator for a number that can also be given as text, which goes through a command's parser."""

    def convert(value: object) -> object:
        if value is True:
            raise ValueError("expected a number")
        try:
            return (int(value) if value.isdecimal() else parse(value)) if isinstance(value, str) else value
        except InvalidArgument as error:
            raise ValueError(f"{error.message}; {error.hint}" if error.hint else error.message) from None

    return BeforeValidator(convert, json_schema_input_type=number | str)


def in_unit(unit: str, number: Any = int) -> BeforeValidator:
    """Returns a validator for a number with an implied unit, so that `2w` can stand for 14 "days"."""
    return parse_number_with(partial(convert_to_unit, unit=unit), number)


def _parse_instant(value: object, validate: Callable[[object], object]) -> object:
    text = str(value)
    if not re.fullmatch("[0-9]{8}", text):  # pydantic would read the date 20400101 as Unix seconds
        with suppress(ValidationError):
            return validate(value)
    try:
        unix_ms, later_ms = (parse_time(text, now, ahead=True) for now in (_SOME_UNIX_MS, _SOME_UNIX_MS + DAY_MS))
    except InvalidArgument:
        raise ValueError("expected a time like 2040-03-01 or 2040-03-01T22:00Z") from None
    if unix_ms != later_ms:
        raise ValueError("a relative time would differ on each apply; write a date like 2040-03-01")
    return validate(format_instant(unix_ms))


def _lowercase(value: object) -> object:
    if value is False:  # Helm and Ansible rewrite `off` like this
        return "off"
    return value.lower() if isinstance(value, str) else value


def _split_commas(value: object) -> object:
    items = [value] if isinstance(value, str) and value else value
    if not isinstance(items, list) or not all(isinstance(item, str) for item in items):
        return value
    return [part.strip() for item in items for part in item.split(",")]


def _decode_json(value: object) -> object:
    try:
        return decode_policy_text(value) if isinstance(value, str) else value
    except InvalidArgument as error:
        raise ValueError(error.message) from None


COMMA_SEPARATED = BeforeValidator(_split_commas, json_schema_input_type=list[str] | str)
Keyword = Annotated[str, BeforeValidator(_lowercase)]
"""Text whose case makes no difference."""
Instant = Annotated[AwareDatetime, WrapValidator(_parse_instant, json_schema_input_type=str)]
Count = Annotated[int, Field(ge=0, lt=2**32), parse_number_with(str)]
Days = Annotated[Count, in_unit("days")]
Rate = Annotated[int, Field(ge=0, lt=2**63, strict=True), parse_number_with(parse_rate)]
Seconds = Annotated[int, Field(ge=0, lt=2**32, strict=True), parse_number_with(parse_duration)]
Bytes = Annotated[int, Field(ge=0, lt=2**63, strict=True), parse_number_with(parse_bytes)]
PolicyDocument = Annotated[
    dict[str, JsonValue], BeforeValidator(_decode_json, json_schema_input_type=dict[str, Any] | str)
]
"""A policy, given as a mapping or as JSON text. Whitespace and the order of keys make no difference."""


def encode_policy(document: PolicyDocument) -> str:
    """Returns the policy as compact JSON, so that an exported policy stays within the size limit."""
    return json.dumps(document, separators=(",", ":"), ensure_ascii=False)


def wrap_secret(text: str) -> Secret:
    return SecretStr(text) if text else None


@contextmanager
def attribute_errors_to(field_name: str) -> Iterator[None]:
    """Turns an InvalidArgument into an InvalidField, so that the error can point to the field's line in the file."""
    try:
        yield
    except InvalidArgument as error:
        raise InvalidField(field_name, explain_without_xml(error), hint=error.hint) from None


def explain_without_xml(error: InvalidArgument) -> str:
    """Returns the error's message in terms of the file. S3's parsers see only the XML that was made from it."""
    if error.code != "s3.malformed_xml":
        return error.message
    reason = str(error.fields["why"])
    return "a value has a control character" if reason == "not well-formed" else reason.replace(" elements", " entries")


def check_plain_name(name: str) -> None:
    """Raises InvalidArgument unless `name` is valid for a remote S3 server or a named encryption key."""
    if not _PLAIN_NAME.fullmatch(name):
        hint = "use 1 to 63 letters, digits, dots, dashes and underscores"
        raise InvalidArgument("config.invalid", f"{name[:64]!r} is not a valid name", hint=hint)


def reserve_name(names: set[str], name: str, limit: int, what: str) -> None:
    """Adds a name to the set of names in use. Raises InvalidField if that would exceed `limit`."""
    if name not in names and len(names) >= limit:
        raise InvalidField("", f"at most {limit} {what} are allowed", hint="remove some before you add others")
    names.add(name)
