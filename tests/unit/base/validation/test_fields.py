"""Fields and their rules: what they take, what a refusal says, and what people can look up."""

import pytest

import dwd.api.s3.core.object_headers
import dwd.api.s3.core.parameters
import dwd.objects.core.names  # noqa: F401  # fields are declared where they are read
from dwd.base.errors import InvalidArgument, InvariantViolation, NotFound
from dwd.base.validation import fields
from dwd.base.validation.fields import (
    NumberField,
    Refusal,
    TextField,
    get_declared_field,
    list_declared_fields,
    register_field,
)
from dwd.base.validation.rules import NO_CONTROLS, ONE_LINE, UTF8, byte_length_rule, length_rule
from dwd.node.config.fields import register_setting_fields

COLOUR = TextField(
    name="test.colour",
    about="A colour.",
    rules=(length_rule(2, 5), NO_CONTROLS),
    refusal=Refusal(code="test.colour", message="No such colour.", facts={"argument": "c"}, repeats_as="given"),
    refusals={"length": Refusal(code="test.length")},
)


def refusal(what: TextField | NumberField, text: str) -> InvalidArgument:
    with pytest.raises(InvalidArgument) as caught:
        what.check(text)
    return caught.value


def test_refusal_names_field_rule_and_what_is_allowed() -> None:
    error = refusal(COLOUR, "re\nd")
    assert (error.code, error.message) == ("test.colour", "No such colour.")
    assert error.fields == {
        "argument": "c",
        "given": "re\nd",
        "field": "test.colour",
        "rule": "characters",
        "allowed": "no control characters",
    }
    assert error.hint == "test.colour accepts no control characters"


def test_first_rule_that_does_not_hold_speaks_when_it_has_words_of_its_own() -> None:
    error = refusal(COLOUR, "r\n" * 200)
    assert (error.code, error.message) == ("test.length", "test.colour accepts 2 to 5 characters")
    assert "given" not in error.fields


def test_refusal_repeats_only_the_beginning_of_what_is_long() -> None:
    long = TextField(name="t.t", about="", rules=(length_rule(0, 1),), refusal=Refusal(repeats_as="given"))
    assert refusal(long, "x" * 5_000).fields["given"] == "x" * 255


@pytest.mark.parametrize(("text", "value"), [("7", 7), ("0" * 400 + "7", 7), ("10", 10)])
def test_number_counts_by_its_value(text: str, value: int) -> None:
    assert NumberField(name="t.n", about="", at_least=1, at_most=10).read(text) == value


@pytest.mark.parametrize("text", ["", "0", "11", "9" * 5_000, "-1", "+1", "1.0", " 1", "1e1", "٣", "²", "0x1"])
def test_number_is_refused_when_out_of_range_or_none(text: str) -> None:
    error = refusal(NumberField(name="t.n", about="", at_least=1, at_most=10), text)
    assert error.fields == {"field": "t.n", "rule": "number", "allowed": "a whole number from 1 to 10"}


def test_bytes_are_counted_in_utf8() -> None:
    rule = byte_length_rule(8)
    assert [rule.holds(text) for text in ("x" * 8, "é" * 4, "😀" * 2, "x" * 9, "é" * 5, "😀" * 3)] == [
        *[True] * 3,
        *[False] * 3,
    ]
    assert rule.facts("é" * 5) == {"size": 10, "max_size_allowed": 8}


def test_controls_and_broken_unicode_are_told_apart() -> None:
    assert [NO_CONTROLS.holds(text) for text in ("", "ä b", "a\tb", "a\x7f", "\0")] == [True, True, False, False, False]
    assert [ONE_LINE.holds(text) for text in ("a\tb", "a\r", "a\nb", "\x1b[31m")] == [True, False, False, False]
    assert [UTF8.holds(text) for text in ("ä", "a\ud800", "\udcff")] == [True, False, False]


def test_declared_fields_are_found_by_name_and_the_nearest_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fields, "_declared", {})
    register_field(COLOUR)
    register_field(COLOUR)
    assert list_declared_fields() == (COLOUR,)
    assert get_declared_field("test.colour") is COLOUR
    with pytest.raises(NotFound) as caught:
        get_declared_field("test.color")
    assert caught.value.hint == "did you mean test.colour?"
    with pytest.raises(InvariantViolation):
        register_field(TextField(name="test.colour", about="Another.", rules=()))


def test_every_declared_field_says_what_it_is_and_accepts() -> None:
    register_setting_fields()
    found = {one.name: one for one in list_declared_fields()}
    assert {"bucket.name", "object.key", "object.header", "s3.partNumber", "raft.tick_ms", "node.name"} <= found.keys()
    for one in found.values():
        assert one.about, one.name
        assert one.accepts, one.name
        assert all(rule and allowed for rule, allowed in one.accepts), one.name


@pytest.mark.parametrize(
    ("name", "good", "bad"),
    [
        ("raft.tick_ms", "50", "5"),
        ("raft.lease_reads", "true", "perhaps"),
        ("raft.log_bytes_max", "1GiB", "1 elephant"),
        ("node.name", "n1", "N 1"),
        ("node.rack", "Shelf 3", "a\nb"),
        ("device.weight", "0.5", "-1"),
        ("listen.s3", "[::1]:7480", "::1:7480"),
        ("telemetry.log_level", "debug", "loud"),
    ],
)
def test_setting_is_judged_as_the_daemon_does(name: str, good: str, bad: str) -> None:
    register_setting_fields()
    setting = get_declared_field(name)
    setting.check(good)
    with pytest.raises(InvalidArgument) as caught:
        setting.check(bad)
    assert caught.value.code == "config.invalid"
    assert caught.value.fields["field"] == name
    assert bad not in str(caught.value.fields)
