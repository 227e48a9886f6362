"""What conditions and variables of a policy may ask about one request, each looked up once."""

from __future__ import annotations

from collections.abc import Callable

from dwd.base.errors import InvalidArgument

VALUE_CHARS_MAX = 2_048
"""A value that policies compare. It bounds the time that a hostile pattern can take (`dwd.objects.access.patterns`)."""

Find = Callable[[str], tuple[str, ...]]
"""The values of a condition key, its name in lower case; none where the request does not have it."""


class Context:
    """The request as its policy sees it."""

    __slots__ = ("_find", "_found")

    def __init__(self, find: Find) -> None:
        self._find = find
        self._found: dict[str, tuple[str, ...]] = {}

    def values(self, key: str) -> tuple[str, ...]:
        """Raises InvalidArgument access.value_too_long: a policy that cannot be judged must not be guessed at."""
        found = self._found.get(key)
        if found is None:
            found = self._found[key] = self._find(key)
            if any(len(value) > VALUE_CHARS_MAX for value in found):
                raise InvalidArgument(
                    "access.value_too_long",
                    f"The bucket policy uses {key}, whose value is too long to evaluate.",
                    hint=f"send at most {VALUE_CHARS_MAX} characters",
                    key=key[:128],
                )
        return found
