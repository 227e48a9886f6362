"""The value types of settings: sizes, addresses and names. Each is parsed and validated once, on input."""

import ipaddress
import re
import socket
from collections.abc import Callable
from enum import Enum
from typing import Annotated, Any, Self, get_args

from pydantic import AfterValidator, BaseModel, BeforeValidator, GetCoreSchemaHandler, ValidationInfo
from pydantic_core import CoreSchema, PydanticCustomError, core_schema

from dwd.base.choices import match_spelling
from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.quantities import convert_to_unit, parse_bytes, parse_rate
from dwd.base.validation.names import LABEL, NAME
from dwd.base.validation.rules import Rule

PORT_MAX = 65_535

_HOST = re.compile(
    r"(?=.{1,253}$)[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?)*"
)


@frozen
class Address:
    """A `host:port` address. IPv6 hosts are written in brackets: "[::1]:7400"."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def is_wildcard(self) -> bool:
        """Whether the host means all local addresses, so that it cannot be advertised."""
        try:
            return ipaddress.ip_address(self.host).is_unspecified
        except ValueError:
            return False

    @property
    def is_loopback(self) -> bool:
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return self.host == "localhost"

    def collides_with(self, other: Address) -> bool:
        """Returns whether the two addresses cannot both be bound. Port 0 never collides."""
        return self.port == other.port != 0 and (self.host == other.host or self.is_wildcard or other.is_wildcard)

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parses `host:port`, or `:port` for all local addresses. Raises ValueError with the reason."""
        host, colon, port = text.strip().rpartition(":")
        if not colon:
            raise ValueError("must be host:port")
        number = parse_number(port)
        if number is None or number > PORT_MAX:
            raise ValueError("the port must be a number from 0 to 65535")
        if not host:
            host = _choose_wildcard()
        elif host.startswith("[") and host.endswith("]"):
            host = str(ipaddress.IPv6Address(host[1:-1]))
        elif ":" in host:
            raise ValueError('an IPv6 address must be in brackets: "[::1]:7400"')
        elif _HOST.fullmatch(host) is None:
            raise ValueError("the host is not a valid name or IP address")
        return cls(host=host, port=number)

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.no_info_plain_validator_function(
            cls._validate, serialization=core_schema.to_string_ser_schema()
        )

    @classmethod
    def _validate(cls, value: object) -> Self:
        if isinstance(value, cls):
            return value
        if not isinstance(value, str):
            raise ValueError("must be a string like 127.0.0.1:7400")  # noqa: TRY004 - pydantic collects ValueError
        return cls.parse(value)


def _choose_wildcard() -> str:
    """Returns the host that means all local addresses: of both families, unless IPv6 is switched off."""
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::1", 0))
    except OSError:
        return "0.0.0.0"  # noqa: S104 - the setting asks for it
    return "::"


@frozen(kw_only=False)
class Auto:
    """Marks a setting that also accepts "auto". `choose` computes the value in that case."""

    choose: Callable[[], object]


def parse_by_field_type(cls: type[BaseModel], value: object, info: ValidationInfo) -> object:
    """Parses a setting's string value as a boolean, enum or number, according to the field's type.

    A number is converted to the unit at the end of the field's name, such as `seconds`.
    """
    if not isinstance(value, str):
        return value
    name = info.field_name or ""
    annotation = cls.model_fields[name].annotation
    for marker in cls.model_fields[name].metadata:
        if isinstance(marker, Auto) and value.lower() == "auto":
            return marker.choose()
    for kind in (annotation, *get_args(annotation)):
        if kind is bool:
            return match_spelling(value, ("true", "false"))
        if isinstance(kind, type) and issubclass(kind, Enum):
            return match_spelling(value, (member.value for member in kind))
        if kind in (int, float):
            try:
                return (
                    str(parse_rate(value))
                    if name.endswith("bytes_per_second")
                    else convert_to_unit(value, _infer_unit(name))
                )
            except InvalidArgument as error:
                raise ValueError(f"{error.message}, {error.hint}") from error
    return value


def _infer_unit(key: str) -> str:
    return "" if "_per_" in key else key.removesuffix("_max").rpartition("_")[2]


def _parse_size(value: object) -> object:
    if isinstance(value, str):
        try:
            return parse_bytes(value)
        except InvalidArgument as error:
            raise ValueError(f"{error.message}, {error.hint}") from error
    return value


@frozen(kw_only=False)
class TextRules:
    """Annotates a string with the rules that it must satisfy."""

    rules: tuple[Rule, ...]

    def __get_pydantic_core_schema__(self, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.no_info_after_validator_function(self._check, handler(source))

    def _check(self, value: str) -> str:
        for rule in self.rules:
            if not rule.holds(value):
                raise PydanticCustomError(rule.name, "must have {allowed}", {"allowed": rule.allowed})
        return value


Size = Annotated[int, BeforeValidator(_parse_size)]
"""A size in bytes, such as 4096 or "64MiB"."""
Name = Annotated[str, TextRules(NAME)]
"""A short lower-case name without spaces, for metric labels, certificates and tables."""
Label = Annotated[str, TextRules(LABEL)]
"""A free-form label, which may be empty."""


def _parse_proxy(value: str) -> str:
    region, _, address = value.partition("=")
    if not region or not address or address.startswith(":"):
        raise ValueError("must be REGION=HOST:PORT")
    return f"{region}={Address.parse(address)}"


RegionProxy = Annotated[str, AfterValidator(_parse_proxy)]
"""The address through which a region is reached: REGION=HOST:PORT."""
