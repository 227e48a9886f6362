"""Ids as people type them."""

import pytest

from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.short_ids import LISTED_MAX, resolve_id_prefix

KNOWN = {"5f0c1d2e3b4a5968": "n1", "5f0c1d2e00000000": "n2", "a900000000000001": "n3"}


def chosen(wanted: str) -> str:
    return resolve_id_prefix(wanted, KNOWN, what="node", see="dwctl node list")


@pytest.mark.parametrize("wanted", ["a900000000000001", "a9000000", "a900", "A900", " a900 "])
def test_an_id_is_found_when_enough_of_it_is_said(wanted: str) -> None:
    assert chosen(wanted) == "a900000000000001"


def test_those_that_begin_alike_are_listed_when_several_do() -> None:
    with pytest.raises(InvalidArgument) as refused:
        chosen("5f0c1d2e")
    assert refused.value.code == "node.ambiguous"
    assert "5f0c1d2e00000000 (n2), 5f0c1d2e3b4a5968 (n1)" in refused.value.message
    many = {f"ab{number:014x}": "" for number in range(20)}
    with pytest.raises(InvalidArgument, match=f"and {20 - LISTED_MAX} more"):
        resolve_id_prefix("ab00", many, what="device", see="dwctl device list")


@pytest.mark.parametrize("wanted", ["", "b", "5f0c1d2e3b4a59680", "n1"])
def test_nothing_is_found_when_no_id_begins_like_it(wanted: str) -> None:
    with pytest.raises(NotFound) as refused:
        chosen(wanted)
    assert refused.value.hint == "run `dwctl node list` to list them"


def test_two_letters_are_no_id_even_when_they_fit_one_only() -> None:
    with pytest.raises(InvalidArgument) as refused:
        chosen("a9")
    assert refused.value.code == "node.short_id"
