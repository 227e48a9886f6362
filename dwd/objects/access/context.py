"""What conditions and variables of a policy may ask about one request, each looked up once."""

from __future__ import annotations

from collections.abc import Callable

from dwd.base.errors import InvalidArgument

VALUE_CHARS_MAX = 2_048
"""A value that policies compare. It bounds the time that a hostile pattern can take (`dwd.objects.access.patterns`)."""

UNVERIFIED_EMAIL = "unverified-email"
"""The claim under which a session has an address that its provider has not verified. Policies cannot name it."""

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

    def trust_email(self) -> Context | None:
        """Returns the context with the unverified address as `jwt:email`, or None if there is no such address."""
        if not (address := self.values(f"jwt:{UNVERIFIED_EMAIL}")):
            return None
        changed = {"jwt:email": address, f"jwt:{UNVERIFIED_EMAIL}": ()}
        return Context(lambda key: changed[key] if key in changed else self.values(key))
