"""The split of a node's key among its devices, and the choice of what each device gets."""

import json
from dataclasses import replace
from itertools import combinations
from pathlib import Path

import pytest

from dwd.base.json_form import to_json
from dwd.net.keys.node_encryption import key_pair_of
from dwd.node.metadata_copy.key_plan import Holder, plan_holdings
from dwd.node.metadata_copy.key_shares import FILE, Holding, Share, read_shares, rebuild_key, split_key, write_shares
from dwd.node.metadata_copy.manifest import compute_key_fingerprint
from dwd.runtime.os_files import OsFiles

KEY = key_pair_of(bytes(range(32)))
FINGERPRINT = compute_key_fingerprint(KEY)
WHOLE = Holding(is_whole=True)


def plan(disks: str, held=None, *, given_up=(), absent=(), are_all_open=True, is_only_node=True):
    """Device N is on the Nth of `disks`, unless that is "-". The disk "k" has identity_dir."""
    holders = [
        Holder(device=n, disks=frozenset(disk), held=(held or {}).get(n, Holding()), is_given_up=n in given_up)
        for n, disk in enumerate(disks, start=1)
        if disk != "-"
    ]
    return plan_holdings(
        holders, absent=set(absent), key_disks={"k"}, are_all_open=are_all_open, is_only_node=is_only_node
    )


def can_rebuild(holdings, *devices) -> bool:
    return rebuild_key([split_key(KEY, device, holdings[device]) for device in devices], FINGERPRINT) == KEY


@pytest.mark.parametrize("disks", ["ab", "kab", "kabc", "kabcdefghijl", "kaabb"])
def test_any_two_disks_rebuild_the_key_and_one_does_not(disks):
    holdings = plan(disks)
    devices = {disk: [n for n in holdings if disks[n - 1] == disk] for disk in set(disks) - {"k"}}
    assert not any(can_rebuild(holdings, *on_disk) for on_disk in devices.values())
    assert all(can_rebuild(holdings, a[0], b[-1]) for a, b in combinations(devices.values(), 2))


def test_second_of_two_data_disks_has_the_whole_key_only_if_no_other_node_exists():
    assert plan("ka")[2] == WHOLE
    assert plan("ka", plan("ka"), is_only_node=False)[2] == Holding()


def test_key_that_is_kept_off_the_only_data_disk_stays_off_it():
    assert plan("aa") == {1: Holding(), 2: Holding()}
    assert plan("a", {1: WHOLE}) == {1: Holding()}


def test_absent_or_retired_disk_neither_adds_nor_erases_a_whole_key():
    assert plan("-a", plan("ka"), are_all_open=False)[2] == WHOLE
    assert plan("ka-", are_all_open=False)[2] == Holding()
    assert plan("ka-", plan("kab"), absent=[3])[2] == plan("kab")[2]
    assert plan("kab", plan("kab"), given_up=[3]) == {1: WHOLE, 2: Holding(), 3: Holding()}


def test_whole_key_is_erased_only_after_a_third_disk_has_its_share():
    first = plan("kab", plan("ka"))
    assert first[2].is_whole
    assert plan("kab", first | {3: Holding()})[2].is_whole
    assert not plan("kab", first)[2].is_whole


def test_disks_that_are_discarded_one_after_another_reveal_nothing():
    before = plan("kabc")
    after = plan("k-bcd", before)
    assert not can_rebuild({2: before[2], 3: after[3]}, 2, 3)


def test_damaged_share_is_skipped():
    stored = [split_key(KEY, device, holding) for device, holding in plan("abc").items()]
    stored[0] = replace(stored[0], shares=(Share(partner=2, value=bytes(32)), Share(partner=3, value=b"short")))
    assert rebuild_key(stored[:2], FINGERPRINT) is None
    assert rebuild_key(stored, FINGERPRINT) == KEY


def test_first_format_stays_the_same():
    share = {"partner": 1, "value": "87b0ce60cbc2b3819ce0503535b76d2846e22fc58156640eabafcb669daa4df0"}
    stored = json.loads(to_json(split_key(KEY, 2, Holding(partners=frozenset({1})))))
    assert stored == {"device": 2, "shares": [share], "whole_key": "", "format": 1}


def test_replaced_shares_are_overwritten_on_the_disk(tmp_path: Path):
    write_shares(OsFiles(), tmp_path, split_key(KEY, 1, WHOLE))
    assert not (tmp_path / FILE).stat().st_mode & 0o077
    with (tmp_path / FILE).open("rb") as former:
        write_shares(OsFiles(), tmp_path, split_key(KEY, 1, Holding()))
        assert set(former.read()) == {0}
    assert read_shares(OsFiles(), tmp_path).holding == Holding()
