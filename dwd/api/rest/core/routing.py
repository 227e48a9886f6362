"""Which operation a request asks for.

A path is a template as google.api.http writes them, of literals, `{name}` for one segment and `{name=**}` for all that
is left; a verb may follow after a colon:

    /api/v1/jobs/{job}:watch        /api/v1/blobs/{bucket}/{key=**}

Templates are matched against the path as it was sent, and each variable is decoded by itself: a key keeps its `//`,
`..` and encoded slashes.

Source: the comments of google/api/http.proto ("Path template syntax").
Hazard: a colon ends a `{name}`: what may hold one is sent as %3A.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import cached_property
from typing import Generic, TypeVar

from dwd.base.errors import InvalidArgument, InvariantViolation, NotFound
from dwd.base.frozen import frozen
from dwd.objects.s3protocol.encoding import decode

_VARIABLE = re.compile(r"\{([a-z_]+)(=\*\*)?\}")

T = TypeVar("T")


class Template:
    """One path template."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.variables = tuple(match[1] for match in _VARIABLE.finditer(text))
        """By name, in the order they stand."""

    @cached_property
    def _pattern(self) -> re.Pattern[str]:
        """Compiling all of them took a third of a daemon's start, and most are never used."""
        text, pattern, at = self.text, "", 0
        for match in _VARIABLE.finditer(text):
            pattern += re.escape(text[at : match.start()]) + (
                f"(?P<{match[1]}>.+)" if match[2] else f"(?P<{match[1]}>[^/:]+)"
            )
            at = match.end()
        return re.compile(pattern + re.escape(text[at:]), re.DOTALL)

    @property
    def shown(self) -> str:
        """As OpenAPI writes it."""
        return _VARIABLE.sub(r"{\1}", self.text)

    def match(self, path: str) -> dict[str, str] | None:
        """The variables of a path as it was sent, decoded. Raises InvalidArgument for what is not UTF-8."""
        found = self._pattern.fullmatch(path)
        return None if found is None else {name: decode(value) for name, value in found.groupdict().items()}


@frozen
class Route(Generic[T]):
    method: str
    template: Template
    target: T


class Router(Generic[T]):
    """Finds routes by the literal that their path begins with, then in the order they were given."""

    def __init__(self, routes: Iterable[Route[T]]) -> None:
        self._routes: dict[str, list[Route[T]]] = {}
        known = set[tuple[str, str]]()
        for route in routes:
            if (route.method, route.template.shown) in known:
                raise InvariantViolation(f"two routes for {route.method} {route.template.shown}")
            known.add((route.method, route.template.shown))
            self._routes.setdefault(_start(route.template.text), []).append(route)

    def find(self, method: str, path: str) -> tuple[T, dict[str, str]]:
        """The target and the variables of its path; what answers GET answers HEAD too. Raises NotFound
        rest.no_such_path, InvalidArgument rest.method_not_allowed (field allow).
        """
        here: dict[str, tuple[T, dict[str, str]]] = {}
        for route in self._routes.get(_start(path), ()):
            variables = route.template.match(path)
            if variables is not None:
                here.setdefault(route.method, (route.target, variables))
        found = here.get(method) or (here.get("GET") if method == "HEAD" else None)
        if found is not None:
            return found
        if here:
            allowed = ", ".join(sorted(here.keys() | ({"HEAD"} if "GET" in here else set())))
            raise InvalidArgument(
                "rest.method_not_allowed",
                f"method {method[:16]} is not allowed for this path",
                hint="see /api/v1/openapi.json for the methods of each path",
                allow=allowed,
            )
        raise NotFound("rest.no_such_path", "path not found", hint="see /api/v1/openapi.json for all paths")


def _start(path: str) -> str:
    """The third segment, without its verb: the literal that tells the parts of the API apart."""
    return path.split("/", 4)[3].partition(":")[0] if path.count("/") >= 3 else path
