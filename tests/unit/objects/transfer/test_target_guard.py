"""A running mirror keeps away from the data of others, also if the overlap was never refused."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Conflict
from dwd.objects.transfer import target_guard
from dwd.objects.transfer.core.progress import SweepProgress
from dwd.objects.transfer.mirror_job import prune_target, read_spec
from dwd.objects.transfer.reservations import Reservation, is_same_server
from dwd.objects.transfer.target_guard import TargetGuard
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.two_sides import TwoSides, fill, held

ARGUMENTS = {"remote": "aws", "there": "src", "here": "dst", "every": "600", "outward": "yes", "delete": "yes"}
PACKS = Reservation(owner="backup repository vault", remote="aws", bucket="src", prefixes=("repo/packs/",))
FILES = {f"repo/packs/{number:04}": b"" for number in range(7)}


@pytest.fixture
async def sides():
    opened = await TwoSides(ManualClock()).open()
    await fill(opened.near, {"a": b"1"})
    await fill(opened.far, {"a": b"1", "b": b"stray", "repo/packs0": b"stray", "z": b"stray"} | FILES)
    return opened


def build_guard(sides, reservations):
    async def list_reservations():
        return list(reservations)

    view = SimpleNamespace(live_jobs=list)
    return TargetGuard(view=view, places=sides, remotes=None, list_reservations=list_reservations)


async def prune(sides, target):
    async def alive(): ...

    return await prune_target(sides.near, target, SweepProgress(), prefix="", alive=alive)


async def test_listing_jumps_over_reserved_keys(sides):
    whole, listed = sides.far.pages, []

    async def pages_of_two(*, prefix="", after=""):
        async for page in whole(prefix=prefix, after=after):
            for start in range(0, len(page), 2):
                listed.extend(entry.key for entry in page[start : start + 2])
                yield page[start : start + 2]

    sides.far.pages = pages_of_two
    target = await build_guard(sides, [PACKS]).protect(read_spec(ARGUMENTS), 1, sides.far)
    assert [entry.key async for page in target.pages() for entry in page] == ["a", "b", "repo/packs0", "z"]
    assert len(FILES.keys() & listed) == 2


async def test_keys_that_are_reserved_during_a_pass_are_not_deleted(sides):
    reservations = []
    target = await build_guard(sides, reservations).protect(read_spec(ARGUMENTS), 1, sides.far)
    reservations.append(PACKS)
    assert (await prune(sides, target)).deleted == 3
    assert await held(sides.far) == {"a": b"1"} | FILES


async def test_tags_that_the_server_drops_are_still_set(sides):
    sides.far.ensure_tags = AsyncMock()
    target = await build_guard(sides, [PACKS]).protect(read_spec(ARGUMENTS), 1, sides.far)
    await target.ensure_tags("a", {"team": "red"}, etag="1")
    sides.far.ensure_tags.assert_awaited_once_with("a", {"team": "red"}, etag="1")


async def test_only_the_later_of_two_deleting_mirrors_stops(sides, monkeypatch):
    specs = {1: read_spec(ARGUMENTS), 2: read_spec(ARGUMENTS | {"here": "other", "prefix": "repo"})}
    mirrors = [SimpleNamespace(job=SimpleNamespace(job=job), spec=spec) for job, spec in specs.items()]
    monkeypatch.setattr(target_guard, "list_mirrors", lambda _view: mirrors)
    guard = build_guard(sides, [])
    assert await (await guard.protect(specs[1], 1, sides.far)).find("a")
    with pytest.raises(Conflict, match="overlaps the data of mirror j1"):
        await guard.protect(specs[2], 2, sides.far)


def test_single_key_overlaps_its_prefixes_but_no_longer_key():
    reserved = replace(PACKS, keys=("repo/reserve",))
    assert [reserved.overlaps(f"repo/{prefix}") for prefix in ("res", "reserve", "reserved")] == [True, True, False]


def test_remotes_are_the_same_server_by_their_address():
    endpoints = {
        "aws": "",
        "ireland": "https://s3.eu-west-1.amazonaws.com",
        "nas": "https://nas:9000",
        "plain": "http://nas:9000",
        "other": "https://nas:9001",
    }
    view = SimpleNamespace(remote=lambda name: SimpleNamespace(endpoint=endpoints[name]) if name in endpoints else None)
    names = [*endpoints, "gone", "lost"]
    pairs = {
        (first, second) for first in names for second in names if first < second and is_same_server(view, first, second)
    }
    assert pairs == {("aws", "ireland"), ("nas", "plain")}
