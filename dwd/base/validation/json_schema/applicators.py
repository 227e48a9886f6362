"""Implements the applicators of JSON Schema: the keywords that apply subschemas to a value or to its contents.

Source: JSON Schema Core 2020-12, section 10.
"""

from collections.abc import Callable, Mapping, Sequence

from dwd.base.frozen import frozen
from dwd.base.validation.json_read import Json
from dwd.base.validation.json_schema.validator import Failure, Node, Part, Place, Validator
from dwd.base.validation.json_schema.values import all_differ
from dwd.base.validation.patterns import Pattern
from dwd.base.work import Work


def all_of(nodes: Sequence[Node]) -> Part:
    """Returns a check that a value matches every schema in `nodes`, for the keywords allOf and $ref."""

    def validate(validator: Validator, value: Json, place: Place) -> Work[Failure | None]:
        for node in nodes:
            failure = yield from validator.hold(node, value, place)
            if failure is not None:
                return failure
        return None

    return validate


def any_of(nodes: Sequence[Node]) -> Part:
    def validate(validator: Validator, value: Json, place: Place) -> Work[Failure | None]:
        failure = None
        for node in nodes:
            failure = yield from validator.hold(node, value, place)
            if failure is None:
                return None
        return failure if len(nodes) == 1 else Failure(place, "anyOf", f"a match for one of {len(nodes)} schemas")

    return validate


def one_of(nodes: Sequence[Node]) -> Part:
    def validate(validator: Validator, value: Json, place: Place) -> Work[Failure | None]:
        matches = 0
        for node in nodes:
            matches += (yield from validator.hold(node, value, place)) is None
        return (
            None
            if matches == 1
            else Failure(place, "oneOf", f"a match for exactly one of {len(nodes)} schemas, not {matches}")
        )

    return validate


def none_of(nodes: Sequence[Node]) -> Part:
    def validate(validator: Validator, value: Json, place: Place) -> Work[Failure | None]:
        for node in nodes:
            if (yield from validator.hold(node, value, place)) is None:
                return Failure(place, "not", "values that the schema does not exclude")
        return None

    return validate


def if_then_else(nodes: Sequence[Node]) -> Part:
    """Returns a conditional check. `nodes` holds the schemas of `if`, `then` and `else`, in that order."""
    condition, then, otherwise = nodes

    def validate(validator: Validator, value: Json, place: Place) -> Work[Failure | None]:
        fits = (yield from validator.hold(condition, value, place)) is None
        return (yield from validator.hold(then if fits else otherwise, value, place))

    return validate


def match_pattern(pattern: Pattern) -> Part:
    """Returns a check that the regular expression matches some part of a string, for the keyword `pattern`."""

    def validate(validator: Validator, value: Json, place: Place) -> Work[Failure | None]:
        text = str(value)
        if validator.count_steps(pattern.estimate_steps(text)):
            yield
        return (
            None if pattern.occurs_in(text) else Failure(place, "pattern", f"strings that match {pattern.text[:100]}")
        )

    return validate


def dependent_schema(name: str) -> Callable[[Sequence[Node]], Part]:
    """Returns the builder of a dependentSchemas check, which applies only to objects that have the member `name`."""

    def build_applicator(nodes: Sequence[Node]) -> Part:
        validate_all = all_of(nodes)

        def validate(validator: Validator, value: Json, place: Place) -> Work[Failure | None]:
            if isinstance(value, dict) and name in value:
                return (yield from validate_all(validator, value, place))
            return None

        return validate

    return build_applicator


@frozen
class Members:
    """Applies properties, patternProperties, additionalProperties and propertyNames to an object's members."""

    named: Mapping[str, Node]
    like: Sequence[tuple[Pattern, Node]]
    others: Node
    names: Node

    def hold(self, validator: Validator, value: Json, place: Place) -> Work[Failure | None]:
        """Validates each member of an object against its schemas, and returns the first failure or None."""
        for name, member in value.items() if isinstance(value, dict) else ():
            failure = yield from validator.hold(self.names, name, place)
            if failure is not None:
                return Failure(place, "propertyNames", failure.allowed)
            if self.like and validator.count_steps(sum(pattern.estimate_steps(name) for pattern, _ in self.like)):
                yield
            nodes = [node for pattern, node in self.like if pattern.occurs_in(name)]
            if name in self.named:
                nodes.append(self.named[name])
            for node in nodes or (self.others,):
                failure = yield from validator.hold(node, member, (place, name))
                if failure is not None:
                    return failure
        return None


@frozen
class Items:
    """Applies prefixItems and items to an array's elements."""

    first: Sequence[Node]
    others: Node

    def hold(self, validator: Validator, value: Json, place: Place) -> Work[Failure | None]:
        """Validates each element of an array against its schema, and returns the first failure or None."""
        for index, item in enumerate(value if isinstance(value, list) else ()):
            node = self.first[index] if index < len(self.first) else self.others
            failure = yield from validator.hold(node, item, (place, index))
            if failure is not None:
                return failure
        return None


def contains(node: Node, at_least: int, at_most: int | None) -> Part:
    def validate(validator: Validator, value: Json, place: Place) -> Work[Failure | None]:
        matches = 0
        for item in value if isinstance(value, list) else ():
            matches += (yield from validator.hold(node, item, place)) is None
        if matches < at_least:
            return Failure(place, "contains", f"at least {at_least} matching items")
        if at_most is not None and matches > at_most:
            return Failure(place, "contains", f"at most {at_most} matching items")
        return None

    return validate


def check_unique_items(validator: Validator, value: Json, place: Place) -> Work[Failure | None]:
    differ = yield from all_differ(validator, value if isinstance(value, list) else [])
    return None if differ else Failure(place, "uniqueItems", "unique items")
