"""Compiles a JSON Schema. Unsupported or ineffective keywords are rejected rather than ignored.

Source: JSON Schema Core 2020-12, sections 8 to 10.
"""

import difflib
from collections.abc import Mapping
from urllib.parse import unquote

from dwd.base.errors import InvalidArgument
from dwd.base.numbers import parse_number
from dwd.base.validation.json_read import Json
from dwd.base.validation.json_schema import applicators
from dwd.base.validation.json_schema.checks import CHECKS, Unfit, require_count
from dwd.base.validation.json_schema.validator import Check, Node
from dwd.base.validation.patterns import Pattern
from dwd.base.work import Work

DIALECT = "https://json-schema.org/draft/2020-12/schema"
NODES_MAX = 2_000

_ANNOTATIONS = frozenset(
    {
        *("$comment", "title", "description", "default", "examples", "deprecated", "readOnly", "writeOnly"),
        *("format", "contentMediaType", "contentEncoding", "contentSchema"),
    }
)
"""Annotation keywords, which never fail validation."""
_REQUIRES = {"then": "if", "else": "if", "minContains": "contains", "maxContains": "contains"}
"""Maps each dependent keyword to the keyword without which it has no effect."""
_APPLIED = frozenset(
    {
        *("$ref", "$defs", "definitions", "not", "if", "dependentSchemas"),
        *("prefixItems", "items", "contains", "uniqueItems", "pattern"),
    }
)
_MEMBER_KEYWORDS = frozenset({"properties", "patternProperties", "additionalProperties", "propertyNames"})
_LISTS = {"allOf": applicators.all_of, "anyOf": applicators.any_of, "oneOf": applicators.one_of}
_KNOWN = (
    _ANNOTATIONS | _APPLIED | _REQUIRES.keys() | _MEMBER_KEYWORDS | _LISTS.keys() | CHECKS.keys() | {"$schema", "$id"}
)

Given = Mapping[str, Json]


class Reader:
    """Compiles one schema document. It uses a work list, so nesting and references do not grow the stack."""

    def __init__(self, document: Json) -> None:
        self._document = document
        self._nodes: dict[int, Node] = {}
        """The compiled schemas, keyed by the `id()` of their source object in the document."""
        self._unread: list[tuple[Node, Given, str]] = []

    def read(self) -> Work[Node]:
        """Compiles the document and returns its root node. Raises InvalidArgument validation.schema."""
        root = self._get_or_queue_node(self._document, "#")
        while self._unread:
            self._compile_node(*self._unread.pop())
            yield
        self._reject_cycles()
        return root

    def _get_or_queue_node(self, spec: Json, place: str) -> Node:
        """Returns the node for a subschema, and queues it for compilation if it is new."""
        if isinstance(spec, bool):
            return Node() if spec else Node(checks=[Check("false", "nothing", object, lambda _: False)])
        if not isinstance(spec, dict):
            raise invalid_schema_error(place, "a schema must be an object, true or false")
        if id(spec) not in self._nodes:
            if len(self._nodes) == NODES_MAX:
                raise invalid_schema_error(place, f"a document can contain at most {NODES_MAX:,} schemas")
            self._nodes[id(spec)] = Node()
            self._unread.append((self._nodes[id(spec)], spec, place))
        return self._nodes[id(spec)]

    def _compile_node(self, node: Node, spec: Given, place: str) -> None:
        self._reject_unsupported_keywords(spec, place)
        for keyword, value in spec.items():
            try:
                if keyword in CHECKS:
                    node.check(CHECKS[keyword](value))
            except Unfit as error:
                raise invalid_schema_error(f"{place}/{keyword}", f"expected {error}") from None
        if "pattern" in spec:
            node.parts.append((str, applicators.match_pattern(_compile_pattern(spec["pattern"], f"{place}/pattern"))))
        self._compile_applicators(node, spec, place)
        self._compile_members(node, spec, place)
        self._compile_items(node, spec, place)

    def _reject_unsupported_keywords(self, spec: Given, place: str) -> None:
        if spec.get("$schema", DIALECT) != DIALECT:
            raise invalid_schema_error(
                place, f"$schema must be {DIALECT}", hint="for most schemas of other drafts, changing $schema is enough"
            )
        if "$id" in spec and spec is not self._document:
            raise invalid_schema_error(place, "$id is allowed only at the top level")
        for keyword in spec:
            if keyword not in _KNOWN and not keyword.startswith("x-"):
                similar = difflib.get_close_matches(keyword, _KNOWN, n=1)
                hint = f"did you mean {similar[0]}?" if similar else "start custom keywords with x-"
                raise invalid_schema_error(place, f"unsupported keyword {keyword[:64]!r}", hint=hint)
            if keyword in _REQUIRES and _REQUIRES[keyword] not in spec:
                raise invalid_schema_error(place, f"{keyword} has no effect without {_REQUIRES[keyword]}")

    def _compile_applicators(self, node: Node, spec: Given, place: str) -> None:
        """Compiles the keywords that apply subschemas to the value itself."""
        for holder in ("$defs", "definitions"):
            self._read_subschema_map(spec, holder, place)
        if "$ref" in spec:
            node.add_applicator(object, applicators.all_of, [self._resolve_ref(spec["$ref"], place)])
        for keyword, part in _LISTS.items():
            if keyword in spec:
                node.add_applicator(object, part, self._read_subschema_list(spec, keyword, place))
        if "not" in spec:
            node.add_applicator(object, applicators.none_of, [self._get_or_queue_node(spec["not"], f"{place}/not")])
        if "if" in spec:
            branches = [
                self._get_or_queue_node(spec.get(keyword, True), f"{place}/{keyword}")
                for keyword in ("if", "then", "else")
            ]
            node.add_applicator(object, applicators.if_then_else, branches)
        for name, schema in self._read_subschema_map(spec, "dependentSchemas", place).items():
            node.add_applicator(dict, applicators.dependent_schema(name), [schema])

    def _compile_members(self, node: Node, spec: Given, place: str) -> None:
        if _MEMBER_KEYWORDS.isdisjoint(spec):
            return
        patterns = self._read_subschema_map(spec, "patternProperties", place)
        members = applicators.Members(
            named=self._read_subschema_map(spec, "properties", place),
            like=[(_compile_pattern(text, f"{place}/patternProperties"), schema) for text, schema in patterns.items()],
            others=self._get_or_queue_node(spec.get("additionalProperties", True), f"{place}/additionalProperties"),
            names=self._get_or_queue_node(spec.get("propertyNames", True), f"{place}/propertyNames"),
        )
        node.parts.append((dict, members.hold))

    def _compile_items(self, node: Node, spec: Given, place: str) -> None:
        if isinstance(spec.get("items"), list):
            raise invalid_schema_error(f"{place}/items", "use prefixItems for a list of schemas")
        if "prefixItems" in spec or "items" in spec:
            first = self._read_subschema_list(spec, "prefixItems", place) if "prefixItems" in spec else []
            others = self._get_or_queue_node(spec.get("items", True), f"{place}/items")
            node.parts.append((list, applicators.Items(first=first, others=others).hold))
        if "contains" in spec:
            wanted = self._get_or_queue_node(spec["contains"], f"{place}/contains")
            try:
                at_least = require_count(spec.get("minContains", 1))
                at_most = require_count(spec["maxContains"]) if "maxContains" in spec else None
            except Unfit as error:
                raise invalid_schema_error(
                    f"{place}/contains", f"minContains and maxContains must be {error}"
                ) from None
            node.parts.append((list, applicators.contains(wanted, at_least, at_most)))
        if not isinstance(spec.get("uniqueItems", False), bool):
            raise invalid_schema_error(f"{place}/uniqueItems", "expected true or false")
        if spec.get("uniqueItems"):
            node.parts.append((list, applicators.check_unique_items))

    def _read_subschema_list(self, spec: Given, keyword: str, place: str) -> list[Node]:
        schemas = spec[keyword]
        if not isinstance(schemas, list) or not schemas:
            raise invalid_schema_error(f"{place}/{keyword}", "expected a list of schemas")
        return [self._get_or_queue_node(schema, f"{place}/{keyword}/{index}") for index, schema in enumerate(schemas)]

    def _read_subschema_map(self, spec: Given, keyword: str, place: str) -> dict[str, Node]:
        schemas = spec.get(keyword, {})
        if not isinstance(schemas, dict):
            raise invalid_schema_error(f"{place}/{keyword}", "expected an object of schemas")
        return {name: self._get_or_queue_node(schema, f"{place}/{keyword}/{name}") for name, schema in schemas.items()}

    def _resolve_ref(self, reference: Json, place: str) -> Node:
        """Resolves a `$ref`, which must be a JSON pointer into this document."""
        base_id = str(self._document.get("$id", "")) if isinstance(self._document, dict) else ""
        path = str(reference).removeprefix(base_id.removesuffix("#"))
        if not isinstance(reference, str) or not (path == "#" or path.startswith("#/")):
            raise invalid_schema_error(place, "$ref must point into the same document, like #/$defs/name")
        target: Json = self._document
        for escaped in unquote(path).split("/")[1:]:
            name = escaped.replace("~1", "/").replace("~0", "~")
            index = parse_number(name)
            if isinstance(target, dict) and name in target:
                target = target[name]
            elif isinstance(target, list) and index is not None and index < len(target):
                target = target[index]
            else:
                raise invalid_schema_error(place, f"$ref target not found: {path[:100]}")
        return self._get_or_queue_node(target, path)

    def _reject_cycles(self) -> None:
        """Rejects reference cycles that never descend into the value, because validation would not terminate."""
        done: set[int] = set()
        for start in self._nodes.values():
            path, on_path = [(start, iter(start.same_value))], {id(start)}
            while path:
                node, children = path[-1]
                successor = next((child for child in children if id(child) not in done), None)
                if successor is None:
                    path.pop()
                    on_path.discard(id(node))
                    done.add(id(node))
                elif id(successor) in on_path:
                    raise invalid_schema_error("#", "circular references")
                else:
                    path.append((successor, iter(successor.same_value)))
                    on_path.add(id(successor))


def invalid_schema_error(place: str, why: str, *, hint: str = "") -> InvalidArgument:
    return InvalidArgument(
        "validation.schema",
        f"Invalid schema at {place[:200]}: {why}",
        hint=hint,
        rule="schema",
        allowed=why,
    )


def _compile_pattern(text: Json, place: str) -> Pattern:
    if not isinstance(text, str):
        raise invalid_schema_error(place, "expected a string")
    try:
        return Pattern(text)
    except InvalidArgument as error:
        raise invalid_schema_error(place, error.message, hint=error.hint) from None
