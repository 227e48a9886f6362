"""Regions merge labels, retentions, holds and frameworks so that protection wins."""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from dwd.base.formats.classification import ALL_BUCKETS, Classification, DataClass, Hold, Retention
from dwd.features.compliance.classification.core import changes
from dwd.features.compliance.classification.core.changes import Selector
from dwd.meta.core.control.protections import regions as shared
from dwd.meta.core.control.replication.commands import LearnCharter, ListAccounts, SumAccounts
from tests.support.fakes.protected_regions import Control, exchange, regions_of

PHI, HIPAA = DataClass.PHI, "compliance.hipaa@bucket/bkt"
LABELLED = partial(changes.apply_label, at=Selector(), data_class=PHI, lower=False)
UNLABELLED = partial(changes.apply_label, at=Selector(), data_class=None, lower=True)


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[list[Control]]:
    with regions_of(tmp_path, 19, 19) as made:
        made[0].edit("bkt", LABELLED)
        exchange(*made)
        yield made


def place(region: Control, hold: str, name: str = "bkt") -> None:
    region.edit(name, partial(changes.with_hold, hold=Hold(name=hold, data_class=PHI, everywhere=name == ALL_BUCKETS)))


def release(region: Control, hold: str, name: str = "bkt") -> None:
    region.edit(name, partial(changes.without_hold, name=hold))


def retain(region: Control, seconds: int, name: str = "bkt") -> None:
    retention = Retention(data_class=PHI, seconds=seconds, everywhere=name == ALL_BUCKETS)
    region.edit(name, partial(changes.with_retention, retention=retention))


def agreed(regions: list[Control], name: str = "bkt") -> Classification:
    exchange(*regions)
    (found,) = {one.classes(name) for one in regions}
    return found


def holds(value: Classification) -> list[str]:
    return sorted(one.name for one in value.holds)


def test_every_concurrent_change_holds_and_of_retentions_the_longest(pair: list[Control]) -> None:
    eu, us = pair
    place(eu, "released")
    exchange(eu, us)
    for region, hold, seconds in ((eu, "a", 900), (us, "b", 60)):
        place(region, hold)
        retain(region, seconds)
    release(eu, "released")
    found = agreed(pair)
    assert (holds(found), found.retention_seconds(PHI)) == (["a", "b"], 900)
    assert eu.ends() == us.ends() == ["The hold released on phi ended for bucket bkt"]
    retain(us, 60)
    assert agreed(pair).retention_seconds(PHI) == 60


def test_release_ends_only_the_hold_that_it_has_seen(pair: list[Control]) -> None:
    for region in pair:
        place(region, "case")
    release(pair[0], "case")
    assert holds(agreed(pair)) == ["case"]
    release(pair[0], "case")
    assert holds(agreed(pair)) == []


@pytest.mark.parametrize("name", ["bkt", ALL_BUCKETS])
def test_label_stays_when_its_class_was_put_on_hold_meanwhile(pair: list[Control], name: str) -> None:
    place(pair[0], "case", name)
    pair[1].edit("bkt", UNLABELLED)
    found = agreed(pair)
    assert found.find_hold(found.classify_object("key", {}))


def test_label_stays_when_a_hold_for_all_buckets_has_met_it_in_a_third_region(tmp_path: Path) -> None:
    with regions_of(tmp_path, 19, 19, 19) as made:
        eu, us, ap = made
        place(eu, "case", ALL_BUCKETS)
        us.edit("bkt", LABELLED)
        ap.merge(*eu.accounts(), *us.accounts())
        us.edit("bkt", UNLABELLED)
        assert (holds(agreed(made)), ap.ends()) == (["case"], [])


def test_hold_reaches_a_bucket_that_was_made_again_meanwhile(pair: list[Control]) -> None:
    eu, us = pair
    place(eu, "case")
    us.delete("bkt")
    us.create("bkt")
    assert holds(agreed(pair)) == ["case"]
    assert "object-lock" in us.documents("bkt")


def test_what_is_for_all_buckets_reaches_one_that_was_classified_meanwhile(pair: list[Control]) -> None:
    eu, us = pair
    place(eu, "case", ALL_BUCKETS)
    retain(eu, 900, ALL_BUCKETS)
    retain(eu, 60)
    us.create("new")
    us.edit("new", LABELLED)
    found = agreed(pair, "new")
    assert (holds(found), found.retention_seconds(PHI), agreed(pair).retention_seconds(PHI)) == (["case"], 900, 60)
    assert all({"object-lock", "versioning"} <= one.documents("new").keys() for one in pair)
    us.create("third")
    us.edit("third", LABELLED)
    release(eu, "case", ALL_BUCKETS)
    assert [holds(agreed(pair, name)) for name in ("bkt", "new", "third", ALL_BUCKETS)] == [[]] * 4
    assert [one for one in us.ends() if "hold" in one] == ["The hold case on phi ended for all buckets"]


def test_framework_holds_in_every_region_until_a_disabling_has_seen_it(pair: list[Control]) -> None:
    eu, us = pair
    eu.switch(HIPAA, "on")
    exchange(eu, us)
    us.delete("bkt")
    us.switch(HIPAA, "on")
    eu.switch(HIPAA, "")
    exchange(eu, us)
    assert [one.setting(HIPAA) for one in pair] == ["on", "on"]
    eu.switch(HIPAA, "")
    exchange(eu, us)
    assert [one.setting(HIPAA) for one in pair] == ["", ""]
    assert us.ends() == ["The enforcement of HIPAA ended for bucket bkt"]


def test_cluster_shares_what_it_has_when_it_becomes_a_region(pair: list[Control], tmp_path: Path) -> None:
    joining = Control(tmp_path / "joining", pair[0].group)
    joining.raise_to(19)
    place(joining, "case", ALL_BUCKETS)
    joining.switch("compliance.soc2", "on")
    joining.send(LearnCharter(federation="f", own=3, witness=False, revision=1, charter=b"{}"))
    pair[0].merge(*joining.accounts())
    joining.close()
    assert (holds(pair[0].classes("bkt")), pair[0].setting("compliance.soc2")) == (["case"], "on")


def test_region_below_version_19_loses_and_ends_nothing(tmp_path: Path) -> None:
    with regions_of(tmp_path, 18, 18) as both:
        eu, us = both
        eu.edit("bkt", LABELLED)
        place(eu, "old")
        us.switch(HIPAA, "on")
        exchange(eu, us)
        eu.raise_to(19)
        for key in (HIPAA, "compliance.soc2"):
            eu.switch(key, "on")
        place(eu, "a")
        assert holds(agreed(both)) == ["a", "old"]
        assert eu.ask(SumAccounts()).digest == us.ask(SumAccounts()).digest
        place(us, "b")
        place(eu, "c")
        exchange(eu, us)
        assert holds(eu.classes("bkt")) == ["a", "b", "c", "old"]
        us.raise_to(19)
        index = us.machine.position().index
        us.merge(
            *us.reader.run_in_transaction(
                lambda r: [shared.find_unapplied_account(r, one) for one in shared.list_protected_names(r)],
                index_min=index,
            )
        )
        assert (us.classes("bkt"), us.setting("compliance.soc2")) == (eu.classes("bkt"), "on")
        release(us, "b")
        assert holds(agreed(both)) == ["a", "c", "old"]


def test_nothing_ends_while_only_one_of_the_two_accounts_has_arrived(tmp_path: Path) -> None:
    with regions_of(tmp_path, 18, 18) as (eu, us):
        eu.edit("bkt", LABELLED)
        place(eu, "old")
        exchange(eu, us)
        for one in (eu, us):
            one.raise_to(19)
        place(eu, "new")
        us.merge(*(one for one in eu.accounts() if one.name == "bkt"))
        assert (holds(us.classes("bkt")), us.ends()) == (["new", "old"], [])


def test_no_page_has_a_bucket_without_what_protects_it(pair: list[Control], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dwd.meta.core.control.replication.accounts.PAGE_ACCOUNTS", 1)
    place(pair[0], "case", ALL_BUCKETS)
    pages = [pair[0].ask(ListAccounts(after=0, revoked=False))]
    while pages[-1].more:
        pages.append(pair[0].ask(ListAccounts(after=pages[-1].until, revoked=False)))
    everywhere, own = "protections/*", "protections/bkt"
    names = [[one.name for one in page.accounts] for page in pages]
    assert names == [["u"], [everywhere, own], [everywhere, own, "bkt"], [everywhere]]


def test_bytes_that_replicas_write_stay_as_they_are(pair: list[Control]) -> None:
    retain(pair[0], 60)
    pair[0].edit("bkt", lambda old: replace(old, holds=(Hold(name="a", data_class=PHI, reason="ü"),)))
    exchange(*pair)
    assert pair[1].documents("bkt")["classification"].decode() == (
        '{"labels":[{"data_class":"phi","prefix":"","tag":null}],'
        '"retentions":[{"data_class":"phi","seconds":60,"everywhere":false}],'
        '"holds":[{"name":"a","data_class":"phi","everywhere":false,"placed_by":"","placed_unix_ms":0,"reason":"ü"}]}'
    )
