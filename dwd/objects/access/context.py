"""Looks up and caches a request's condition keys for policy evaluation."""

from collections.abc import Callable

from dwd.base.errors import InvalidArgument

VALUE_CHARS_MAX = 2_048
"""The longest value that policies compare. It bounds the cost of a hostile pattern (`dwd.objects.access.patterns`)."""

UNVERIFIED_EMAIL = "unverified-email"
"""The session claim for an email address that the provider has not verified. Policies cannot refer to it."""

UNVERIFIED_ADDRESS = "unverified"
"""The value of aws:SourceIp behind a proxy that is not trusted. It satisfies every Deny, and no Allow."""

Find = Callable[[str], tuple[str, ...]]
"""Returns the values of a lowercase condition key, or an empty tuple if the request lacks it."""


class Context:
    """The condition keys of one request, each looked up at most once."""

    __slots__ = ("_find", "_found")

    def __init__(self, find: Find) -> None:
        self._find = find
        self._found: dict[str, tuple[str, ...]] = {}

    def values(self, key: str) -> tuple[str, ...]:
        """Returns the request's values for a condition key.

        Raises InvalidArgument access.value_too_long if a value is too long to evaluate, so that no decision is guessed.
        """
        key_values = self._found.get(key)
        if key_values is None:
            key_values = self._found[key] = self._find(key)
            if any(len(value) > VALUE_CHARS_MAX for value in key_values):
                raise InvalidArgument(
                    "access.value_too_long",
                    f"The bucket policy uses {key}, whose value is too long to evaluate.",
                    hint=f"send at most {VALUE_CHARS_MAX} characters",
                    key=key[:128],
                )
        return key_values

    def with_unverified_email(self) -> Context | None:
        """Returns a copy of this context in which `jwt:email` is the session's unverified email address.

        Returns None if the session has no unverified address.
        """
        if not (address := self.values(f"jwt:{UNVERIFIED_EMAIL}")):
            return None
        changed = {"jwt:email": address, f"jwt:{UNVERIFIED_EMAIL}": ()}
        return Context(lambda key: changed[key] if key in changed else self.values(key))
