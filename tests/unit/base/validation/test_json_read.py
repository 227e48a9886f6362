"""JSON of strangers: what json.loads takes too, less what two readers could take differently, and never without end."""

import json
import math
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.base.errors import InvalidArgument
from dwd.base.validation.json_read import read_json
from dwd.base.work import run_to_completion

BYTES_MAX = 1024**2


def read(data: bytes, **limits: int) -> Any:
    return run_to_completion(read_json(data, **{"bytes_max": BYTES_MAX, **limits}))


def rule_of(data: bytes, **limits: int) -> str:
    with pytest.raises(InvalidArgument) as caught:
        read(data, **limits)
    assert caught.value.code == "validation.json"
    return str(caught.value.fields["rule"])


texts = st.text(st.characters(exclude_categories=["Cs"]), max_size=8)
scalars = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | texts
values = st.recursive(scalars, lambda inside: st.lists(inside) | st.dictionaries(texts, inside), max_leaves=30)


@given(values, st.booleans(), st.sampled_from([None, 1]))
def test_document_is_read_as_it_was_written(value: Any, ascii_only: bool, indent: int | None) -> None:
    assert read(json.dumps(value, ensure_ascii=ascii_only, indent=indent).encode()) == value


def _strictly(data: bytes) -> Any:
    """json.loads, less names given twice, numbers that are none, and halves of surrogate pairs."""

    def members(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        found = dict(pairs)
        if len(found) != len(pairs):
            raise ValueError("duplicate key")
        return found

    def number(text: str) -> float:
        if not math.isfinite(found := float(text)):
            raise ValueError("too large")
        return found

    def constant(text: str) -> Any:
        raise ValueError(text)

    found = json.loads(data.decode(), object_pairs_hook=members, parse_float=number, parse_constant=constant)
    json.dumps(found, ensure_ascii=False).encode()
    return found


MARKS = r'[ ] { } , : " \ 1 0 -1 1.5 1e9 1e999 true false null nul "a" "b" "\u00e9" "\ud800" é'
marks = st.sampled_from([*MARKS.split(), " ", "\n", "\t", "\x00"])


@given(st.lists(marks, max_size=12).map(lambda parts: "".join(parts).encode()) | st.binary(max_size=12))
def test_document_is_taken_just_where_a_strict_reader_takes_it(data: bytes) -> None:
    try:
        wanted = _strictly(data)
    except ValueError:
        rule_of(data)
    else:
        assert read(data) == wanted


@pytest.mark.parametrize(
    ("data", "rule"),
    [
        (b'{"a": 1, "a": 2}', "duplicate"),
        (b'{"a": 1, "\\u0061": 2}', "duplicate"),
        (b'"\\ud800"', "encoding"),
        (b'"\xc0\xaf"', "encoding"),  # an overlong slash
        (b"\xff\xfe[\x00]\x00", "encoding"),
        (b"\xef\xbb\xbf{}", "syntax"),
        (b"1e999", "range"),
        (b"NaN", "syntax"),
        (b"01", "syntax"),
        (b"[1,]", "syntax"),
        (b"[1] 2", "syntax"),
        (b'"a\nb"', "syntax"),
        (b"", "syntax"),
        (b"1" * 401, "size"),
        (b" " * (BYTES_MAX + 1), "size"),
        (b"[" * 100_000, "depth"),
        (b'{"a":' * 100_000, "depth"),
        (b"[" + b"0," * 100_000 + b"0]", "size"),
    ],
)
def test_refusal_names_the_rule(data: bytes, rule: str) -> None:
    assert rule_of(data) == rule


def test_depth_and_values_are_counted_exactly() -> None:
    assert read(b"[" * 3 + b"]" * 3, depth_max=3) == [[[]]]
    assert rule_of(b"[" * 4 + b"]" * 4, depth_max=3) == "depth"
    assert read(b"[1,2]", values_max=3) == [1, 2]
    assert rule_of(b"[1,2,3]", values_max=3) == "size"


def test_large_document_is_read_in_pieces() -> None:
    work = read_json(b"[" + b"0," * 50_000 + b"0]", bytes_max=BYTES_MAX)
    assert sum(1 for _ in work) >= 100
