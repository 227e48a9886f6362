"""JSON Schema: what fits, what does not and where; schemas that cannot be used; bombs in both.

With JSON_SCHEMA_SUITE set to a checkout of the standard's own test suite, all of its cases that are offered run too.
"""

import json
import os
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.validation.json_schema.schema import Schema, read_schema
from dwd.base.work import run_to_completion

SUITE = os.environ.get("JSON_SCHEMA_SUITE", "")


def schema(document: Any) -> Schema:
    return run_to_completion(read_schema(document))


def broken(document: Any, value: Any) -> tuple[str, str]:
    """(keyword, place) of what does not fit; empty for what does."""
    try:
        run_to_completion(schema(document).check(value))
    except InvalidArgument as error:
        return str(error.fields.get("keyword", error.code)), str(error.fields.get("place", ""))
    return "", ""


def properties(**members: Any) -> dict[str, Any]:
    return {"type": "object", "properties": members}


CASES = [
    (True, 1, ""),
    (False, 1, "false"),
    ({}, None, ""),
    ({"type": "integer"}, 1.0, ""),
    ({"type": "integer"}, 1.5, "type"),
    ({"type": "integer"}, True, "type"),
    ({"type": ["string", "null"]}, None, ""),
    ({"enum": [1, "a", None, [True]]}, 1.0, ""),
    ({"enum": [1, "a", None, [True]]}, True, "enum"),
    ({"enum": [1, "a", None, [True]]}, [1], "enum"),
    ({"const": {"a": [1]}}, {"a": [1.0]}, ""),
    ({"const": False}, 0, "const"),
    ({"minimum": 1, "exclusiveMaximum": 2}, 1, ""),
    ({"minimum": 1, "exclusiveMaximum": 2}, 2, "exclusiveMaximum"),
    ({"minimum": 1}, True, ""),
    ({"multipleOf": 0.01}, 19.99, ""),
    ({"multipleOf": 0.01}, 19.999, "multipleOf"),
    ({"maxLength": 2}, "😀😀", ""),
    ({"maxLength": 2}, "abc", "maxLength"),
    ({"pattern": "b+"}, "abbc", ""),
    ({"pattern": "^b+$"}, "abbc", "pattern"),
    ({"required": ["a"]}, {"b": 1}, "required"),
    ({"dependentRequired": {"a": ["b"]}}, {"a": 1}, "dependentRequired"),
    ({"dependentRequired": {"a": ["b"]}}, {"c": 1}, ""),
    ({"maxProperties": 1}, {"a": 1, "b": 2}, "maxProperties"),
    ({"propertyNames": {"maxLength": 1}}, {"ab": 1}, "propertyNames"),
    ({"patternProperties": {"^n_": {"type": "number"}}, "additionalProperties": False}, {"n_a": 1}, ""),
    ({"patternProperties": {"^n_": {"type": "number"}}, "additionalProperties": False}, {"a": 1}, "false"),
    ({"prefixItems": [{"type": "string"}], "items": {"type": "number"}}, ["a", 1], ""),
    ({"prefixItems": [{"type": "string"}], "items": {"type": "number"}}, ["a", "b"], "type"),
    ({"contains": {"const": 1}, "maxContains": 1}, [1, 2], ""),
    ({"contains": {"const": 1}, "maxContains": 1}, [1, 1], "contains"),
    ({"contains": {"const": 1}}, [2], "contains"),
    ({"uniqueItems": True}, [1, True, [1], [True], {"a": 1}], ""),
    ({"uniqueItems": True}, [{"a": 1, "b": 2}, {"b": 2.0, "a": 1}], "uniqueItems"),
    ({"anyOf": [{"type": "string"}, {"type": "null"}]}, 1, "anyOf"),
    ({"oneOf": [{"minimum": 1}, {"minimum": 2}]}, 3, "oneOf"),
    ({"not": {"type": "null"}}, None, "not"),
    ({"if": {"type": "string"}, "then": {"minLength": 1}, "else": {"minimum": 1}}, "", "minLength"),
    ({"if": {"type": "string"}, "then": {"minLength": 1}, "else": {"minimum": 1}}, 0, "minimum"),
    ({"dependentSchemas": {"a": {"required": ["b"]}}}, {"a": 1}, "required"),
    ({"format": "date", "x-owner": "ann"}, "no date", ""),
]


@pytest.mark.parametrize(("document", "value", "keyword"), CASES)
def test_value_fits_or_breaks_the_keyword(document: Any, value: Any, keyword: str) -> None:
    assert broken(document, value)[0] == keyword


def test_refusal_says_where_as_a_json_pointer() -> None:
    tree = properties(children={"type": "array", "items": {"$ref": "#"}}, **{"a/b~c": {"type": "string"}})
    assert broken(tree, {"children": [{}, {"children": [{"a/b~c": 1}]}]}) == ("type", "/children/1/children/0/a~1b~0c")
    assert broken(tree, 1) == ("type", "/")


@pytest.mark.parametrize(
    ("document", "why"),
    [
        (1, "a schema must be an object"),
        ({"typ": "string"}, "unsupported keyword 'typ'"),
        ({"type": "text"}, "one of null, boolean"),
        ({"minimum": "1"}, "a number"),
        ({"maxLength": -1}, "a non-negative integer"),
        ({"pattern": "(?=a)b"}, "invalid pattern"),
        ({"pattern": r"(a)\1"}, "invalid pattern"),
        ({"items": [{"type": "string"}]}, "prefixItems"),
        ({"then": {}}, "then has no effect without if"),
        ({"$schema": "http://json-schema.org/draft-07/schema#"}, "$schema must be"),
        ({"$ref": "https://example.org/schema.json"}, "$ref must point into the same document"),
        ({"$ref": "file:///etc/passwd"}, "$ref must point into the same document"),
        ({"$ref": "#/$defs/none"}, "$ref target not found"),
        ({"$ref": "#"}, "circular references"),
        ({"$ref": "#/$defs/a", "$defs": {"a": {"allOf": [{"not": {"$ref": "#"}}]}}}, "circular references"),
        ({"allOf": [{"const": number} for number in range(2_001)]}, "at most 2,000 schemas"),
        ({"unevaluatedProperties": False}, "unsupported keyword"),
    ],
)
def test_schema_is_refused_when_it_could_not_take_effect(document: Any, why: str) -> None:
    with pytest.raises(InvalidArgument) as caught:
        schema(document)
    assert caught.value.code == "validation.schema"
    assert why in caught.value.message


def test_keyword_that_was_misspelt_is_named() -> None:
    with pytest.raises(InvalidArgument) as caught:
        schema({"requird": ["a"]})
    assert caught.value.hint == "did you mean required?"


def expression(*operators: str) -> dict[str, Any]:
    forms = [properties(operand={"$ref": "#"}, operator={"const": one}) for one in operators]
    return {"anyOf": [*forms, {"type": "integer"}]}


def nested(depth: int, inside: Any) -> Any:
    value = inside
    for _ in range(depth):
        value = {"operand": value, "operator": "b"}
    return value


@pytest.mark.slow
def test_document_is_given_up_when_alternatives_double_with_each_level() -> None:
    assert broken(expression("a", "b"), nested(5, 1)) == ("", "")
    assert broken(expression("a", "b"), nested(60, "bad"))[0] == "validation.schema_steps"


@pytest.mark.slow
def test_longest_piece_is_short_whatever_the_schema_asks() -> None:
    """Every piece counts its steps, so their number says enough: a step is a microsecond or so."""
    asked = {"items": {"not": {"enum": [[0] * 9 + [number] for number in range(2_000)]}}}
    work = schema(asked).check([[0] * 9 + [-1]] * 9_000)
    pieces = 0
    with suppress(InvalidArgument):
        for _ in work:
            pieces += 1
    assert pieces > 50


@pytest.mark.skipif(not SUITE, reason="JSON_SCHEMA_SUITE names no checkout of JSON-Schema-Test-Suite")
def test_standards_own_suite_agrees_in_all_that_is_offered() -> None:
    judged = 0
    folder = Path(SUITE) / "validation/tests"
    for file in sorted({*folder.glob("*.json")} - {*folder.glob("format-*")}):  # in 2020-12, formats only annotate
        for group in json.loads(file.read_text())["tests"]:
            dialects = group.get("compatibility", "3").split(",")[-1]  # the last range, such as 7 or <=2019
            if not (dialects.endswith("2020") or (dialects.isdecimal() and int(dialects) < 2020)):
                continue
            try:
                made = schema(group["schema"])
            except InvalidArgument:
                continue
            for case in group["tests"]:
                judged += 1
                try:
                    run_to_completion(made.check(case["data"]))
                    fits = True
                except InvalidArgument:
                    fits = False
                assert fits is case["valid"], (file.name, group["description"], case["description"])
    assert judged > 800
