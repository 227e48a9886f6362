"""Reading a schema: what it says that could not take effect is refused, not ignored.

Source: JSON Schema Core 2020-12, sections 8 to 10.
"""

from __future__ import annotations

import difflib
from collections.abc import Mapping
from urllib.parse import unquote

from dwd.base.errors import InvalidArgument
from dwd.base.numbers import parse_number
from dwd.base.validation.json_read import Json
from dwd.base.validation.json_schema import applicators
from dwd.base.validation.json_schema.checks import CHECKS, Unfit, whole
from dwd.base.validation.json_schema.validator import Check, Node
from dwd.base.validation.patterns import Pattern
from dwd.base.work import Work

DIALECT = "https://json-schema.org/draft/2020-12/schema"
NODES_MAX = 2_000

_REMARKS = frozenset(
    {
        *("$comment", "title", "description", "default", "examples", "deprecated", "readOnly", "writeOnly"),
        *("format", "contentMediaType", "contentEncoding", "contentSchema"),
    }
)
"""Keywords that refuse nothing."""
_NEED = {"then": "if", "else": "if", "minContains": "contains", "maxContains": "contains"}
"""Keywords that mean nothing without another."""
_APPLIED = frozenset(
    {
        *("$ref", "$defs", "definitions", "not", "if", "dependentSchemas"),
        *("prefixItems", "items", "contains", "uniqueItems", "pattern"),
    }
)
_OF_MEMBERS = frozenset({"properties", "patternProperties", "additionalProperties", "propertyNames"})
_LISTS = {"allOf": applicators.all_of, "anyOf": applicators.any_of, "oneOf": applicators.one_of}
_KNOWN = _REMARKS | _APPLIED | _NEED.keys() | _OF_MEMBERS | _LISTS.keys() | CHECKS.keys() | {"$schema", "$id"}

Given = Mapping[str, Json]


class Reader:
    """One schema's. Each part of it is read by itself, so that neither depth nor references cost stack."""

    def __init__(self, document: Json) -> None:
        self._document = document
        self._nodes: dict[int, Node] = {}
        """By the identity of the object in the document that each is made of."""
        self._unread: list[tuple[Node, Given, str]] = []

    def read(self) -> Work[Node]:
        """The schema that the document is. Raises InvalidArgument validation.schema."""
        root = self._node(self._document, "#")
        while self._unread:
            self._fill(*self._unread.pop())
            yield
        self._refuse_circles()
        return root

    def _node(self, given: Json, place: str) -> Node:
        """What `given`, at `place` in the document, will be once it is read."""
        if isinstance(given, bool):
            return Node() if given else Node(checks=[Check("false", "nothing", object, lambda _: False)])
        if not isinstance(given, dict):
            raise unfit(place, "a schema must be an object, true or false")
        if id(given) not in self._nodes:
            if len(self._nodes) == NODES_MAX:
                raise unfit(place, f"a document can contain at most {NODES_MAX:,} schemas")
            self._nodes[id(given)] = Node()
            self._unread.append((self._nodes[id(given)], given, place))
        return self._nodes[id(given)]

    def _fill(self, node: Node, given: Given, place: str) -> None:
        self._refuse_unknown(given, place)
        for keyword, value in given.items():
            try:
                if keyword in CHECKS:
                    node.check(CHECKS[keyword](value))
            except Unfit as error:
                raise unfit(f"{place}/{keyword}", f"expected {error}") from None
        if "pattern" in given:
            node.parts.append((str, applicators.like(_pattern(given["pattern"], f"{place}/pattern"))))
        self._alternatives(node, given, place)
        self._members(node, given, place)
        self._items(node, given, place)

    def _refuse_unknown(self, given: Given, place: str) -> None:
        if given.get("$schema", DIALECT) != DIALECT:
            raise unfit(
                place, f"$schema must be {DIALECT}", hint="for most schemas of other drafts, changing $schema is enough"
            )
        if "$id" in given and given is not self._document:
            raise unfit(place, "$id is allowed only at the top level")
        for keyword in given:
            if keyword not in _KNOWN and not keyword.startswith("x-"):
                close = difflib.get_close_matches(keyword, _KNOWN, n=1)
                hint = f"did you mean {close[0]}?" if close else "start custom keywords with x-"
                raise unfit(place, f"unsupported keyword {keyword[:64]!r}", hint=hint)
            if keyword in _NEED and _NEED[keyword] not in given:
                raise unfit(place, f"{keyword} has no effect without {_NEED[keyword]}")

    def _alternatives(self, node: Node, given: Given, place: str) -> None:
        """What holds further schemas against the value itself."""
        for holder in ("$defs", "definitions"):
            self._named(given, holder, place)
        if "$ref" in given:
            node.apply(object, applicators.all_of, [self._referred(given["$ref"], place)])
        for keyword, part in _LISTS.items():
            if keyword in given:
                node.apply(object, part, self._listed(given, keyword, place))
        if "not" in given:
            node.apply(object, applicators.none_of, [self._node(given["not"], f"{place}/not")])
        if "if" in given:
            branches = [
                self._node(given.get(keyword, True), f"{place}/{keyword}") for keyword in ("if", "then", "else")
            ]
            node.apply(object, applicators.if_then_else, branches)
        for name, schema in self._named(given, "dependentSchemas", place).items():
            node.apply(dict, applicators.dependent_schema(name), [schema])

    def _members(self, node: Node, given: Given, place: str) -> None:
        if _OF_MEMBERS.isdisjoint(given):
            return
        patterns = self._named(given, "patternProperties", place)
        members = applicators.Members(
            named=self._named(given, "properties", place),
            like=[(_pattern(text, f"{place}/patternProperties"), schema) for text, schema in patterns.items()],
            others=self._node(given.get("additionalProperties", True), f"{place}/additionalProperties"),
            names=self._node(given.get("propertyNames", True), f"{place}/propertyNames"),
        )
        node.parts.append((dict, members.hold))

    def _items(self, node: Node, given: Given, place: str) -> None:
        if isinstance(given.get("items"), list):
            raise unfit(f"{place}/items", "use prefixItems for a list of schemas")
        if "prefixItems" in given or "items" in given:
            first = self._listed(given, "prefixItems", place) if "prefixItems" in given else []
            others = self._node(given.get("items", True), f"{place}/items")
            node.parts.append((list, applicators.Items(first=first, others=others).hold))
        if "contains" in given:
            wanted = self._node(given["contains"], f"{place}/contains")
            try:
                at_least = whole(given.get("minContains", 1))
                at_most = whole(given["maxContains"]) if "maxContains" in given else None
            except Unfit as error:
                raise unfit(f"{place}/contains", f"minContains and maxContains must be {error}") from None
            node.parts.append((list, applicators.contains(wanted, at_least, at_most)))
        if not isinstance(given.get("uniqueItems", False), bool):
            raise unfit(f"{place}/uniqueItems", "expected true or false")
        if given.get("uniqueItems"):
            node.parts.append((list, applicators.unique))

    def _listed(self, given: Given, keyword: str, place: str) -> list[Node]:
        schemas = given[keyword]
        if not isinstance(schemas, list) or not schemas:
            raise unfit(f"{place}/{keyword}", "expected a list of schemas")
        return [self._node(schema, f"{place}/{keyword}/{index}") for index, schema in enumerate(schemas)]

    def _named(self, given: Given, keyword: str, place: str) -> dict[str, Node]:
        schemas = given.get(keyword, {})
        if not isinstance(schemas, dict):
            raise unfit(f"{place}/{keyword}", "expected an object of schemas")
        return {name: self._node(schema, f"{place}/{keyword}/{name}") for name, schema in schemas.items()}

    def _referred(self, reference: Json, place: str) -> Node:
        """What `reference` names: a JSON pointer into this document."""
        own = str(self._document.get("$id", "")) if isinstance(self._document, dict) else ""
        path = str(reference).removeprefix(own.removesuffix("#"))
        if not isinstance(reference, str) or not (path == "#" or path.startswith("#/")):
            raise unfit(place, "$ref must point into the same document, like #/$defs/name")
        target: Json = self._document
        for escaped in unquote(path).split("/")[1:]:
            name = escaped.replace("~1", "/").replace("~0", "~")
            index = parse_number(name)
            if isinstance(target, dict) and name in target:
                target = target[name]
            elif isinstance(target, list) and index is not None and index < len(target):
                target = target[index]
            else:
                raise unfit(place, f"$ref target not found: {path[:100]}")
        return self._node(target, path)

    def _refuse_circles(self) -> None:
        """Schemas that lead to each other without going into the value would have no end."""
        done: set[int] = set()
        for start in self._nodes.values():
            path, on_path = [(start, iter(start.same_value))], {id(start)}
            while path:
                node, following = path[-1]
                step = next((one for one in following if id(one) not in done), None)
                if step is None:
                    path.pop()
                    on_path.discard(id(node))
                    done.add(id(node))
                elif id(step) in on_path:
                    raise unfit("#", "circular references")
                else:
                    path.append((step, iter(step.same_value)))
                    on_path.add(id(step))


def unfit(place: str, why: str, *, hint: str = "") -> InvalidArgument:
    return InvalidArgument(
        "validation.schema",
        f"Invalid schema at {place[:200]}: {why}",
        hint=hint,
        rule="schema",
        allowed=why,
    )


def _pattern(text: Json, place: str) -> Pattern:
    if not isinstance(text, str):
        raise unfit(place, "expected a string")
    try:
        return Pattern(text)
    except InvalidArgument as error:
        raise unfit(place, error.message, hint=error.hint) from None
