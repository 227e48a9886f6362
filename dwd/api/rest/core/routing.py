"""Routes a request to its operation by method and path.

Path templates use the syntax of google.api.http. `{name}` matches one segment, and `{name=**}` matches the rest of
the path. A custom verb may follow after a colon:

    /api/v1/jobs/{job}:watch        /api/v1/blobs/{bucket}/{key=**}

Templates are matched against the path as it was sent, and each variable is decoded separately. So an object key keeps
its `//`, `..` and encoded slashes.

Source: the comments of google/api/http.proto ("Path template syntax").
Hazard: a colon ends a `{name}`, so a colon inside a value must be sent as %3A.
"""

import re
from collections.abc import Iterable
from functools import cached_property

from dwd.base.errors import InvalidArgument, InvariantViolation, NotFound
from dwd.base.frozen import frozen
from dwd.objects.s3protocol.encoding import decode

_VARIABLE = re.compile(r"\{([a-z_]+)(=\*\*)?\}")


class Template:
    """One path template."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.variables = tuple(match[1] for match in _VARIABLE.finditer(text))
        """The variable names, in path order."""

    @cached_property
    def _pattern(self) -> re.Pattern[str]:
        """The compiled pattern. It is built on first use, because compiling all templates would slow startup."""
        text, pattern, position = self.text, "", 0
        for match in _VARIABLE.finditer(text):
            pattern += re.escape(text[position : match.start()]) + (
                f"(?P<{match[1]}>.+)" if match[2] else f"(?P<{match[1]}>[^/:]+)"
            )
            position = match.end()
        return re.compile(pattern + re.escape(text[position:]), re.DOTALL)

    @property
    def openapi_path(self) -> str:
        """The template in OpenAPI syntax."""
        return _VARIABLE.sub(r"{\1}", self.text)

    def match(self, path: str) -> dict[str, str] | None:
        """Matches a raw path, and returns its decoded variables or None. Raises InvalidArgument for bad UTF-8."""
        matched = self._pattern.fullmatch(path)
        return None if matched is None else {name: decode(value) for name, value in matched.groupdict().items()}


@frozen
class Route[T]:
    method: str
    template: Template
    target: T


class Router[T]:
    """Finds the route for a request.

    Routes are indexed by a literal segment of their path. Routes with the same segment are tried in the order given.
    """

    def __init__(self, routes: Iterable[Route[T]]) -> None:
        self._routes: dict[str, list[Route[T]]] = {}
        known = set[tuple[str, str]]()
        for route in routes:
            if (route.method, route.template.openapi_path) in known:
                raise InvariantViolation(f"two routes for {route.method} {route.template.openapi_path}")
            known.add((route.method, route.template.openapi_path))
            self._routes.setdefault(_extract_route_key(route.template.text), []).append(route)

    def find(self, method: str, path: str) -> tuple[T, dict[str, str]]:
        """Returns the route's target and the path variables. A GET route also serves HEAD.

        Raises NotFound rest.no_such_path, or InvalidArgument rest.method_not_allowed with the field `allow`.
        """
        by_method: dict[str, tuple[T, dict[str, str]]] = {}
        for route in self._routes.get(_extract_route_key(path), ()):
            variables = route.template.match(path)
            if variables is not None:
                by_method.setdefault(route.method, (route.target, variables))
        selected = by_method.get(method) or (by_method.get("GET") if method == "HEAD" else None)
        if selected is not None:
            return selected
        if by_method:
            allowed = ", ".join(sorted(by_method.keys() | ({"HEAD"} if "GET" in by_method else set())))
            raise InvalidArgument(
                "rest.method_not_allowed",
                f"method {method[:16]} is not allowed for this path",
                hint="see /api/v1/openapi.json for the methods of each path",
                allow=allowed,
            )
        raise NotFound("rest.no_such_path", "path not found", hint="see /api/v1/openapi.json for all paths")


def _extract_route_key(path: str) -> str:
    """Returns the key that routes are indexed by: the third path segment, without any `:verb` suffix."""
    return path.split("/", 4)[3].partition(":")[0] if path.count("/") >= 3 else path
