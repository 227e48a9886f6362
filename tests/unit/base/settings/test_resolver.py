"""Kinds of values, the resolver, and how a change is judged."""

from typing import Any

import pytest

from dwd.base.errors import InvalidArgument, InvariantViolation
from dwd.base.ids import NodeId, RegionId
from dwd.base.policy import Tier
from dwd.base.settings.declaration import TIER, Setting
from dwd.base.settings.keys import CLUSTER, Level, Scope, split_key
from dwd.base.settings.kinds import SWITCH, Duration, Kind, OneOf, OrWord, Real, Size, Whole
from dwd.base.settings.proposal import Proposal, Texts

N1 = NodeId(0xA1)
NUMBER = Whole(least=1, most=99)
ON = Setting(name="t.on", kind=SWITCH, default=True, affects="")
HIGH = Setting(name="t.high", kind=NUMBER, default=50, tiers={Tier.HYPERSCALE: 20}, affects="")
LOW: Setting[int] = Setting(
    name="t.low",
    kind=NUMBER,
    default=10,
    tiers={Tier.ENTERPRISE: 11},
    per=Level.NODE,
    affects="",
    contradiction=lambda values: "low is above high" if values[LOW] > values[HIGH] else "",
    ineffective=lambda values: "" if values[ON] else "it is off",
)
CATALOGUE = {one.name: one for one in (TIER, ON, HIGH, LOW)}
OWN = LOW.key(node=N1)


@pytest.mark.parametrize(
    ("kind", "text", "stored", "shown", "refused"),
    [
        (NUMBER, "007", "7", "7", ["0", "100", "-1", "1.0", "9" * 5000, "\u0663"]),
        (Real(least=0.5, most=9), "2.0", "2", "2", ["nan", "inf", "0.4", "x"]),
        (Size(least=1, most=1 << 30), "1.5 MiB", "1572864", "1.5MiB", ["0", "2GiB", "1 parsec"]),
        (Size(least=1, most=1 << 30), "1MB", "1000000", "1000000", []),
        (Duration(least=1, most=86_400), "120m", "2h", "2h", ["0s", "2d", "5"]),
        (OneOf({"a": 1, "b": 2}), "B", "b", "b", ["c", ""]),
        (OrWord(NUMBER, "auto"), "Auto", "auto", "auto", ["0"]),
    ],
)
def test_kind_reads_back_what_it_writes_and_refuses_the_rest(
    kind: Kind[Any], text: str, stored: str, shown: str, refused: list[str]
) -> None:
    value = kind.parse(text)
    setting = Setting(name="t", kind=kind, default=value, affects="")
    assert (kind.store(value), kind.show(value), kind.parse(shown)) == (stored, shown, value)
    for bad in refused:
        with pytest.raises(InvalidArgument) as error:
            setting.parse(bad)
        assert kind.allowed in error.value.hint


def test_declaration_is_refused_when_a_default_is_out_of_bounds() -> None:
    with pytest.raises(InvariantViolation):
        Setting(name="t", kind=NUMBER, default=1, tiers={Tier.SMB: 0}, affects="")


def test_each_level_overrides_the_one_before() -> None:
    texts: dict[str, str] = {}
    found = [LOW.effective_value(Texts(texts), node=N1)]
    for key, text in ((TIER.name, "enterprise"), (LOW.name, "12"), (OWN, "13"), (OWN, "unreadable")):
        texts[key] = text
        found.append(LOW.effective_value(Texts(texts), node=N1))
    assert found == [10, 11, 12, 13, 12]
    assert LOW.effective_value(Texts({OWN: "13"})) == LOW.effective_value(Texts({OWN: "13"}), node=NodeId(2)) == 10


@pytest.mark.parametrize(
    ("key", "scope"),
    [
        ("a.b", CLUSTER),
        ("a.b@node/00000000000000a1", Scope(node=N1)),
        ("a.b@bucket/v1.2", Scope(bucket="v1.2")),
        ("a.b.2", Scope(region=RegionId(2))),
    ],
)
def test_keys_keep_their_released_form(key: str, scope: Scope) -> None:
    assert ("a.b" + scope.suffix(scope.level), split_key(key)) == (key, ("a.b", scope))


@pytest.mark.parametrize(
    ("stored", "edits"),
    [({}, {"t.low": "51"}), ({OWN: "40"}, {"t.high": "30"}), ({"t.low": "30"}, {TIER.name: "hyperscale"})],
    ids=["itself", "for one node", "through the tier"],
)
def test_change_is_refused_when_it_brings_about_a_contradiction(stored: dict[str, str], edits: dict[str, str]) -> None:
    with pytest.raises(InvalidArgument, match="low is above high"):
        Proposal(CATALOGUE, stored, edits).require_consistent()
    Proposal(CATALOGUE, stored, {**edits, "t.high": "60"}).require_consistent()
    Proposal(CATALOGUE, stored | edits, {"t.on": "off"}).require_consistent()


def test_value_without_effect_is_refused_when_set_and_named_when_it_loses_its_effect() -> None:
    with pytest.raises(InvalidArgument, match="it is off"):
        Proposal(CATALOGUE, {"t.on": "off"}, {OWN: "5"}).require_effective()
    Proposal(CATALOGUE, {"t.on": "off"}, {OWN: "5", "t.on": ""}).require_effective()
    Proposal(CATALOGUE, {"t.on": "off", OWN: "5"}, {OWN: ""}).require_effective()
    assert list(Proposal(CATALOGUE, {OWN: "5"}, {"t.on": "off"}).find_newly_ineffective()) == [(LOW, "it is off")]
    assert list(Proposal(CATALOGUE, {}, {"t.on": "off"}).find_newly_ineffective()) == []
