"""Reads the parameters of IAM requests.

Source: AWS IAM API Reference, version 2010-05-08.
"""

import re
from collections.abc import Collection, Iterable
from urllib.parse import parse_qsl

from dwd.base.errors import InvalidArgument
from dwd.base.numbers import parse_number

PAIRS_MAX = 256
_MEMBER = re.compile(r"(Tags)\.member\.[0-9]+\.(?:Key|Value)|(TagKeys)\.member\.[0-9]+")


class Parameters:
    """The query and form parameters of one request. All methods raise InvalidArgument."""

    def __init__(self, query: Iterable[tuple[str, str]], body: bytes) -> None:
        try:
            form = parse_qsl(body.decode(), keep_blank_values=True, errors="strict", max_num_fields=PAIRS_MAX)
        except ValueError:
            raise validation_error(f"the body is not a form in UTF-8 with at most {PAIRS_MAX} fields") from None
        pairs = [pair for pair in (*query, *form) if not pair[0].startswith("X-Amz-")]
        self.values = dict(pairs)
        if len(self.values) < len(set(pairs)):
            raise validation_error("a parameter has two values")
        self.action = self.values.pop("Action", "")
        self.values.pop("Version", None)

    def refuse_others(self, supported: Collection[str]) -> None:
        for name, value in self.values.items():
            member = _MEMBER.fullmatch(name)
            is_bare_list = name in {"Tags", "TagKeys"} and value
            if is_bare_list or (member[1] or member[2] if member else name) not in supported:
                raise validation_error(f"the parameter {name[:64]} is not supported", hint="leave it out")

    def get(self, name: str, default: str = "") -> str:
        return self.values.get(name, default)

    def require(self, name: str) -> str:
        if not (value := self.get(name)):
            raise validation_error(f"the parameter {name} is required")
        return value

    def choose(self, name: str, *choices: str) -> str:
        """Returns one of the choices, or an empty string if the parameter is absent."""
        if (value := self.get(name)) and value not in choices:
            raise validation_error(f"{name} must be one of {', '.join(choices)}")
        return value

    def is_true(self, name: str) -> bool:
        return self.choose(name, "true", "false") == "true"

    def read_number(self, name: str, default: int, lowest: int, highest: int) -> int:
        number = parse_number(self.get(name, str(default)))
        if number is None or not lowest <= number <= highest:
            raise validation_error(f"{name} must be a number from {lowest} to {highest}")
        return number

    def read_tags(self) -> dict[str, str]:
        members = dict.fromkeys(name.rpartition(".")[0] for name in self.values if name.startswith("Tags."))
        tags = {self.require(f"{member}.Key"): self.get(f"{member}.Value") for member in members}
        if len({key.lower() for key in tags}) < len(members):
            raise validation_error("two tags have the same key", hint="keys must differ in more than their case")
        return tags

    def read_tag_keys(self) -> list[str]:
        return [value for name, value in self.values.items() if name.startswith("TagKeys.")]


def validation_error(message: str, hint: str = "") -> InvalidArgument:
    return InvalidArgument("iam.invalid", message, hint=hint)
