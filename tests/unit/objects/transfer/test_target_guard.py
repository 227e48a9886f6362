"""A running mirror keeps away from the data of others, also if the overlap was never refused."""

import asyncio
import secrets
from contextlib import nullcontext, suppress
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base.errors import Conflict, DwError, NotFound, PermissionDenied, Unavailable
from dwd.features.alerting.signals.gauges import MIRROR_FOREIGN_WRITES
from dwd.features.alerting.signals.watch import mirror_gauges
from dwd.features.backup.catalogue.reservations import reserve_repo
from dwd.objects.transfer import mirror_neighbors
from dwd.objects.transfer.copier import Copier
from dwd.objects.transfer.core.marks import Marking
from dwd.objects.transfer.mirror_job import MirrorKind
from dwd.objects.transfer.mirror_spec import read_spec
from dwd.objects.transfer.reservations import Reservation, is_same_server
from dwd.objects.transfer.target_guard import TargetGuard
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.mirror_site import MirrorSite, prune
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


def build_guard(sides, reservations, remotes=None):
    async def list_reservations():
        return list(reservations)

    view = SimpleNamespace(live_jobs=list, remote=lambda _name: None)
    return TargetGuard(view=view, places=sides, remotes=remotes, list_reservations=list_reservations)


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
    assert (await prune(sides.near, target)).deleted == 3
    assert await held(sides.far) == {"a": b"1"} | FILES


async def test_tags_are_set_only_on_keys_that_are_not_reserved(sides):
    target = await build_guard(sides, [PACKS]).protect(read_spec(ARGUMENTS), 1, sides.far)
    await target.set_tags("a", {"team": "red"})
    assert (await sides.far.find("a")).headers.tags == {"team": "red"}
    with pytest.raises(Conflict, match="vault"):
        await target.set_tags("repo/packs/0001", {"team": "red"})


async def test_only_the_later_of_two_deleting_mirrors_stops(sides, monkeypatch):
    specs = {1: read_spec(ARGUMENTS), 2: read_spec(ARGUMENTS | {"here": "other", "prefix": "repo"})}
    mirrors = [SimpleNamespace(job=SimpleNamespace(job=job), spec=spec) for job, spec in specs.items()]
    monkeypatch.setattr(mirror_neighbors, "list_mirrors", lambda _view: mirrors)
    guard = build_guard(sides, [])
    assert await (await guard.protect(specs[1], 1, sides.far)).find("a")
    with pytest.raises(Conflict, match="overlaps the data of mirror j1"):
        await guard.protect(specs[2], 2, sides.far)


async def copy(source, target, *keys):
    copier = Copier(source, target, passing=AsyncMock(), uploads={}, marking=Marking.FULL)
    for key in keys:
        await copier.copy(await source.find(key), None)


@pytest.mark.parametrize(
    ("remote", "leads_to", "is_kept"),
    [("aws", None, False), ("alias", "far", False), ("self", "near", True), ("down", None, True)],
)
async def test_inward_mirror_tells_a_repository_in_its_target_from_a_copy_of_it(sides, remote, leads_to, is_kept):
    sides.near.name = sides.far.name
    sides.ours._buckets["src"] = sides.ours._buckets["dst"]
    await copy(sides.far, sides.near, *FILES)
    failure = None if leads_to else Unavailable("remote.unreachable", "down")
    remotes = SimpleNamespace(bucket=AsyncMock(return_value=leads_to and getattr(sides, leads_to), side_effect=failure))
    guard = build_guard(sides, [replace(PACKS, remote=remote)], remotes)
    target = await guard.protect(read_spec(ARGUMENTS | {"outward": "no", "here": "src"}), 1, sides.near)
    await target.delete([await sides.near.find(key) for key in FILES])
    assert await held(sides.near) == {"a": b"1"} | (FILES if is_kept else {})


@pytest.mark.parametrize("own_file", [None, "config/0000000001", f"packs/{'5e' * 16}", f"trees/{'5e' * 16}"])
async def test_outage_of_a_repository_does_not_reserve_ordinary_keys_in_a_bucket_of_the_same_name(sides, own_file):
    sides.near.name = sides.far.name
    sides.ours._buckets["src"] = sides.ours._buckets["dst"]
    await fill(sides.near, dict.fromkeys(filter(None, ("archive/2026.tar", "config/app.yaml", own_file)), b""))
    remotes = SimpleNamespace(bucket=AsyncMock(side_effect=Unavailable("remote.unreachable", "down")))
    guard = build_guard(sides, [reserve_repo("vault", "down:src")], remotes)
    pair = read_spec(ARGUMENTS | {"outward": "no", "here": "src"}).between
    with pytest.raises(Conflict, match=r"repository vault.*down did not answer") if own_file else nullcontext():
        assert await guard.protect_import(pair, sides.near, versions=True) is sides.near


@pytest.mark.parametrize("earlier_target", ["the same", "the same, but down", "another", "another, and down"])
async def test_mirror_under_another_address_is_noticed_before_its_copies_are_deleted(monkeypatch, earlier_target):
    sides, elsewhere = [await TwoSides(ManualClock()).open() for _ in range(2)]
    earlier, later = read_spec(ARGUMENTS | {"remote": "alias"}), read_spec(ARGUMENTS | {"here": "other"})
    monkeypatch.setattr(
        mirror_neighbors, "list_mirrors", lambda _: [SimpleNamespace(job=SimpleNamespace(job=1), spec=earlier)]
    )
    is_same = earlier_target.startswith("the same")
    written = sides.far if is_same else elsewhere.far

    is_down = True

    async def open_remote(between):
        if between.remote == "alias" and is_down:
            raise Unavailable("remote.unreachable", "down")
        return written if between.remote == "alias" else sides.far

    sides.there = open_remote
    target = await build_guard(sides, []).protect(later, 2, sides.far)  # both targets are still empty
    is_down = earlier_target.endswith("down")
    await fill(sides.near, {"theirs": b"1"})
    await copy(sides.near, written, "theirs")
    await fill(sides.far, {"stray": b""})
    listed = [entry async for page in target.pages() for entry in page]
    if is_down:  # copies of the earlier mirror's source prove nothing, since a canceled mirror may have left them
        assert len(await target.delete(listed)) == len(listed)
    elif is_same:
        with pytest.raises(Conflict, match="overlaps the data of mirror j1"):
            await target.delete(listed)
    else:
        await target.delete(listed)
    assert set(await held(sides.far)) == ({"stray", "theirs"} if is_same else {"stray"} if is_down else set())


@pytest.mark.parametrize("earlier_target", ["the same", "another", "another, and uploads are refused"])
async def test_mirror_under_another_address_is_noticed_while_the_target_is_empty(monkeypatch, earlier_target):
    sides, elsewhere = [await TwoSides(ManualClock()).open() for _ in range(2)]
    earlier, later = read_spec(ARGUMENTS | {"remote": "alias"}), read_spec(ARGUMENTS | {"here": "other"})
    monkeypatch.setattr(
        mirror_neighbors, "list_mirrors", lambda _: [SimpleNamespace(job=SimpleNamespace(job=1), spec=earlier)]
    )
    is_same = earlier_target == "the same"

    async def open_remote(between):
        return elsewhere.far if between.remote == "alias" and not is_same else sides.far

    sides.there = open_remote
    refusal = DwError("remote.refused", "MethodNotAllowed") if earlier_target.endswith("refused") else None
    sides.far.begin_upload, guard = AsyncMock(wraps=sides.far.begin_upload, side_effect=refusal), build_guard(sides, [])
    with pytest.raises(Conflict, match="overlaps the data of mirror j1") if is_same else nullcontext():
        await fill(await guard.protect(later, 2, sides.far), {"ours": b""})
    sides.far.begin_upload.assert_awaited_once()
    assert set(await held(sides.far)) == (set() if is_same else {"ours"})


class TwoAddresses:
    """An earlier mirror that keeps all objects, at the remote `alias`, whose faults do not affect the other remote."""

    async def open(self, monkeypatch, *, is_same, here="dst"):
        self.sides, elsewhere = [await TwoSides(ManualClock()).open() for _ in range(2)]
        earlier = read_spec(ARGUMENTS | {"remote": "alias", "delete": "no", "here": here})
        self.other = SimpleNamespace(job=SimpleNamespace(job=1), spec=earlier)
        monkeypatch.setattr(mirror_neighbors, "list_mirrors", lambda _: [self.other])
        self.targets = {self.sides.far, self.sides.far if is_same else elsewhere.far}
        reached = self.sides.far if is_same else elsewhere.far
        self.alias, self.failure = SimpleNamespace(pages=reached.pages, parts=reached.parts), None
        self.sides.there, self.guard = self.open_remote, build_guard(self.sides, [])
        await fill(self.sides.near, {"a": b"1"})
        return self

    async def open_remote(self, between):
        if between.remote == "alias" and self.failure:
            raise self.failure
        return self.alias if between.remote == "alias" else self.sides.far

    async def keep(self, key):
        for target in self.targets:
            await fill(target, {key: b"kept"})

    async def run_later_mirror(self):
        target = await self.guard.protect(read_spec(ARGUMENTS), 2, self.sides.far)
        await fill(target, {"a": b"1"})
        return await prune(self.sides.near, target)


@pytest.mark.parametrize("is_same", [True, False])
@pytest.mark.parametrize(
    "failure",
    [
        Unavailable("remote.unreachable", "down"),
        PermissionDenied("remote.denied", "denied"),
        NotFound("remote.unknown", "no such remote"),
        NotFound("remote.no_such_bucket", "no such bucket"),
        TimeoutError(),
    ],
)
async def test_deletions_wait_and_copies_go_on_while_the_other_address_fails(monkeypatch, is_same, failure):
    two = await TwoAddresses().open(monkeypatch, is_same=is_same)
    await two.keep("old")
    two.failure = failure
    assert "mirror j1 fail for now" in (await two.guard.check(read_spec(ARGUMENTS)))[0]
    tally = await two.run_later_mirror()
    assert (tally.deleted, tally.trouble_count, set(await held(two.sides.far))) == (0, 1, {"a", "old"})
    assert "may belong to mirror j1: remote alias" in tally.troubles[0].why

    two.failure = None
    with pytest.raises(Conflict, match="overlaps the data of mirror j1") if is_same else nullcontext():
        await two.run_later_mirror()
    assert ("old" in await held(two.sides.far)) == is_same


@pytest.mark.parametrize("is_same", [True, False])
@pytest.mark.parametrize("is_empty", [True, False])
@pytest.mark.parametrize("refused", ["parts", "begin_upload"])
async def test_keys_without_multipart_permissions_tell_the_servers_apart(monkeypatch, is_same, is_empty, refused):
    two = await TwoAddresses().open(monkeypatch, is_same=is_same)
    if not is_empty:
        await two.keep("old")
    refusal = AsyncMock(side_effect=PermissionDenied("remote.denied", "denied"))
    setattr(two.alias if refused == "parts" else two.sides.far, refused, refusal)
    with pytest.raises(Conflict, match="overlaps the data of mirror j1") if is_same else nullcontext():
        assert (await two.run_later_mirror()).trouble_count == 0
    assert set(await held(two.sides.far)) == ({"a"} if not is_same else set() if is_empty else {"old"})
    refusal.assert_awaited_once()


async def test_deletions_wait_if_no_test_can_be_written(monkeypatch):
    two = await TwoAddresses().open(monkeypatch, is_same=True)
    await two.keep("old")
    two.sides.far.put = two.sides.far.begin_upload = AsyncMock(side_effect=PermissionDenied("remote.denied", "denied"))
    tally = await prune(two.sides.near, await two.guard.protect(read_spec(ARGUMENTS), 2, two.sides.far))
    assert (tally.deleted, tally.trouble_count) == (0, 1)


@pytest.mark.parametrize("is_same", [True, False])
async def test_no_probe_is_written_that_the_other_key_may_not_list(monkeypatch, is_same):
    two = await TwoAddresses().open(monkeypatch, is_same=is_same)
    far, list_pages = two.sides.far, two.alias.pages
    await two.keep("old")

    def list_exact_prefix(*, prefix="", after=""):
        if prefix:
            raise PermissionDenied("remote.denied", "denied")
        return list_pages(after=after)

    two.alias.pages = list_exact_prefix
    far.put, far.begin_upload = AsyncMock(wraps=far.put), AsyncMock(wraps=far.begin_upload)
    tally = await prune(two.sides.near, await two.guard.protect(read_spec(ARGUMENTS), 2, far))
    assert (far.put.await_count, far.begin_upload.await_count) == (0, 0)
    assert (tally.deleted, tally.trouble_count) == (0, 1)


@pytest.mark.parametrize("proof", ["listings", "object"])
async def test_outage_of_a_server_that_proved_to_be_another_holds_nothing_back(monkeypatch, proof):
    two = await TwoAddresses().open(monkeypatch, is_same=False)
    if proof == "listings":
        await fill(two.sides.far, {"a": b"1"})
    await two.guard.protect(read_spec(ARGUMENTS), 2, two.sides.far)
    await two.keep("old")
    two.failure = Unavailable("remote.unreachable", "down")
    two.sides.clock.advance(2 * mirror_neighbors.RETEST_SECONDS)
    assert (await two.run_later_mirror()).deleted == 1


@pytest.mark.parametrize("code", ["remote.no_such_bucket", "remote.no_such_upload"])
@pytest.mark.parametrize("is_empty", [True, False])
async def test_gateway_that_knows_only_its_own_uploads_is_not_taken_for_another_server(monkeypatch, code, is_empty):
    two = await TwoAddresses().open(monkeypatch, is_same=True)
    two.alias.parts = AsyncMock(side_effect=NotFound(code, "unknown"))
    if not is_empty:
        await two.keep("old")
    with pytest.raises(Conflict, match="overlaps the data of mirror j1"):
        await two.run_later_mirror()
    assert await held(two.sides.far) == ({} if is_empty else {"old": b"kept"})


async def test_unknown_upload_allows_no_deletion_during_a_later_outage(monkeypatch):
    two = await TwoAddresses().open(monkeypatch, is_same=True)
    two.alias.parts = AsyncMock(side_effect=NotFound("remote.no_such_upload", "unknown"))
    with suppress(Conflict):
        await two.guard.protect(read_spec(ARGUMENTS), 2, two.sides.far)
    await two.keep("old")
    two.failure = Unavailable("remote.unreachable", "down")
    with suppress(Conflict):
        await two.run_later_mirror()
    assert "old" in await held(two.sides.far)


async def test_unknown_upload_allows_no_deletion_while_writes_disturb_the_listings(monkeypatch):
    two = await TwoAddresses().open(monkeypatch, is_same=True)
    two.alias.parts, far = AsyncMock(side_effect=NotFound("remote.no_such_upload", "unknown")), two.sides.far
    await two.keep("old")

    async def list_between_writes(**options):
        await fill(far, {"busy": secrets.token_bytes(8)})
        pages = [page async for page in far.pages(**options)]
        await fill(far, {"busy": secrets.token_bytes(8)})
        for page in pages:
            yield page

    two.alias.pages = list_between_writes
    with pytest.raises(Conflict, match="overlaps the data of mirror j1"):
        await two.run_later_mirror()
    assert "old" in await held(far)


async def test_server_that_proved_to_be_another_is_not_asked_again_after_each_listing(monkeypatch):
    two = await TwoAddresses().open(monkeypatch, is_same=False)
    target = await two.guard.protect(read_spec(ARGUMENTS), 2, two.sides.far)
    two.alias.pages = Mock(side_effect=TimeoutError())
    for key in "abc":
        await fill(target, {key: b"1"})
        assert key in await held(target)
    two.alias.pages.assert_not_called()


async def test_address_that_comes_to_lead_to_the_same_server_is_noticed(monkeypatch):
    two = await TwoAddresses().open(monkeypatch, is_same=False)
    await fill(two.sides.far, {"a": b"1"})
    await two.run_later_mirror()
    two.alias = two.sides.far
    two.sides.clock.advance(2 * mirror_neighbors.RETEST_SECONDS)
    with pytest.raises(Conflict, match="overlaps the data of mirror j1"):
        await two.run_later_mirror()


@pytest.mark.parametrize("here", ["dst", "other"])
@pytest.mark.parametrize("later_target", ["the same", "the same, but down", "another"])
async def test_earlier_mirror_deletes_nothing_that_a_later_one_may_keep(monkeypatch, here, later_target):
    two = await TwoAddresses().open(monkeypatch, is_same=later_target != "another", here=here)
    two.other.job.job = 3
    await two.keep("old")
    two.failure = Unavailable("remote.unreachable", "down") if later_target.endswith("down") else None
    tally = await two.run_later_mirror()
    assert (tally.deleted, tally.trouble_count) == ((1, 0) if later_target == "another" else (0, 1))
    assert "a" in await held(two.sides.far)


@pytest.mark.parametrize("prefix", ["", "logs"])
@pytest.mark.parametrize("disturbance", ["another test", "a mirror that deletes", "a client that deletes"])
async def test_disturbed_test_object_is_no_proof_of_another_server(monkeypatch, prefix, disturbance):
    two = await TwoAddresses().open(monkeypatch, is_same=True)
    two.alias.parts, far = AsyncMock(side_effect=PermissionDenied("remote.denied", "denied")), two.sides.far

    async def disturb_and_list(**options):
        await asyncio.sleep(0.01)
        if disturbance == "a mirror that deletes":
            await prune(two.sides.near, far)
        elif disturbance == "a client that deletes":
            await far.delete([entry async for page in far.pages() for entry in page])
        async for page in far.pages(**options):
            yield page

    two.alias.pages, spec = disturb_and_list, read_spec(ARGUMENTS | {"prefix": prefix})
    tests = (two.guard.protect(spec, 2, far) for _ in range(1 + (disturbance == "another test")))
    outcomes = await asyncio.gather(*tests, return_exceptions=True)
    assert {isinstance(outcome, Conflict) for outcome in outcomes} == {disturbance != "a client that deletes"}
    two.alias.pages = far.pages
    with pytest.raises(Conflict, match="overlaps the data of mirror j1"):
        await two.guard.protect(spec, 2, far)


async def test_one_equal_object_is_no_proof_of_the_same_server(monkeypatch):
    two = await TwoAddresses().open(monkeypatch, is_same=False, here="other")
    await two.keep(".keep")
    await fill(two.sides.far, {"z": b""})
    assert (await two.run_later_mirror()).trouble_count == 0


async def test_first_copy_of_the_earlier_mirror_is_no_proof_of_another_server(monkeypatch):
    two = await TwoAddresses().open(monkeypatch, is_same=True)

    async def copy_and_list(**options):
        await two.keep("old")
        async for page in two.sides.far.pages(**options):
            yield page

    two.alias.pages = copy_and_list
    with pytest.raises(Conflict, match="overlaps the data of mirror j1"):
        await two.guard.protect(read_spec(ARGUMENTS), 2, two.sides.far)


async def test_keys_of_the_earlier_source_are_not_overwritten_while_its_address_is_down(monkeypatch):
    two = await TwoAddresses().open(monkeypatch, is_same=True, here="other")
    await two.keep("a")
    two.failure = Unavailable("remote.unreachable", "down")
    target = await two.guard.protect(read_spec(ARGUMENTS | {"delete": "no"}), 2, two.sides.far)
    await fill(target, {"free": b"2"})
    with pytest.raises(Conflict, match="may belong to mirror j1"):
        await fill(target, {"a": b"2"})
    assert await held(two.sides.far) == {"a": b"kept", "free": b"2"}


async def test_new_keys_are_copied_while_the_source_of_an_earlier_inward_mirror_is_down(monkeypatch):
    two = await TwoAddresses().open(monkeypatch, is_same=False)
    inward = ARGUMENTS | {"outward": "no", "delete": "no"}
    two.other.spec, two.failure = read_spec(inward | {"remote": "alias"}), Unavailable("remote.unreachable", "down")
    target = await two.guard.protect(read_spec(inward), 2, two.sides.near)
    await fill(target, {"new": b"2"})
    with pytest.raises(Conflict, match="may belong to mirror j1, whose source does not answer"):
        await fill(target, {"a": b"2"})
    assert await held(two.sides.near) == {"a": b"1", "new": b"2"}


async def test_key_that_the_earlier_source_refuses_holds_no_other_key_back(monkeypatch):
    two = await TwoAddresses().open(monkeypatch, is_same=False)
    inward = ARGUMENTS | {"outward": "no", "delete": "no"}
    two.other.spec = read_spec(inward | {"remote": "alias"})
    two.alias.find = AsyncMock(side_effect=[PermissionDenied("remote.denied", "denied"), None])
    await fill(two.sides.near, {"b": b"1"})
    target = await two.guard.protect(read_spec(inward), 2, two.sides.near)
    with pytest.raises(Conflict, match="may belong to mirror j1"):
        await fill(target, {"a": b"2"})
    await fill(target, {"b": b"2"})
    assert await held(two.sides.near) == {"a": b"1", "b": b"2"}


@pytest.mark.parametrize("keys_per_failure", [1, 2])
async def test_earlier_source_counts_as_down_only_after_several_failures_in_a_row(monkeypatch, keys_per_failure):
    two = await TwoAddresses().open(monkeypatch, is_same=False)
    inward = ARGUMENTS | {"outward": "no", "delete": "no"}
    two.other.spec = read_spec(inward | {"remote": "alias"})
    answers = [Unavailable("remote.internal_error", "failed"), None][:keys_per_failure]
    two.alias.find = AsyncMock(side_effect=answers * 10)
    target = await two.guard.protect(read_spec(inward), 2, two.sides.near)
    await fill(target, {f"new{number}": b"2" for number in range(10)})
    assert two.alias.find.await_count == (3 if keys_per_failure == 1 else 10)


@pytest.mark.parametrize(
    ("other", "own", "job"),
    [({"versions": "yes"}, {}, 2), ({"versions": "yes", "remote": "alias"}, {"versions": "yes"}, 0)],
)
async def test_mirror_of_versions_shares_its_target_with_no_other_kind_of_mirror(monkeypatch, other, own, job):
    two, inward = await TwoAddresses().open(monkeypatch, is_same=False), ARGUMENTS | {"outward": "no"}
    two.other.spec = read_spec(inward | other)
    with pytest.raises(Conflict, match="overlaps the data of mirror j1"):
        await two.guard.protect(read_spec(inward | own), job, two.sides.near)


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


@pytest.mark.parametrize("is_same", [True, False])
async def test_mirrors_of_one_source_that_list_the_same_writes_need_not_share_a_server(monkeypatch, is_same):
    sides, elsewhere = [await TwoSides(ManualClock()).open() for _ in range(2)]
    earlier = read_spec(ARGUMENTS | {"remote": "alias", "delete": "no"})
    monkeypatch.setattr(
        mirror_neighbors, "list_mirrors", lambda _: [SimpleNamespace(job=SimpleNamespace(job=1), spec=earlier)]
    )
    await fill(sides.near, {"a": b"1"})
    for target in (sides.far, elsewhere.far):
        await copy(sides.near, target, "a")

    async def open_remote(between):
        return elsewhere.far if between.remote == "alias" and not is_same else sides.far

    sides.there, sides.far.abort_upload = open_remote, AsyncMock(wraps=sides.far.abort_upload)
    await build_guard(sides, []).check(read_spec(ARGUMENTS))
    sides.far.abort_upload.assert_not_awaited()  # a plan writes nothing
    with pytest.raises(Conflict, match="overlaps the data of mirror j1") if is_same else nullcontext():
        await build_guard(sides, []).protect(read_spec(ARGUMENTS), 2, sides.far)
    sides.far.abort_upload.assert_awaited_once()


@pytest.mark.parametrize("first_writer", ["earlier", "later"])
async def test_later_mirror_pauses_and_alerts_in_the_pass_that_reveals_the_overlap(monkeypatch, first_writer):
    site = MirrorSite(delete="yes")
    await site.sides.open()
    await site.write(site.source, {"ours": b"2"})
    spec = read_spec(ARGUMENTS | {"remote": "alias", "here": "other"})
    earlier = [SimpleNamespace(job=SimpleNamespace(job=0), spec=spec)]
    monkeypatch.setattr(mirror_neighbors, "list_mirrors", lambda _: earlier)
    site.kind = MirrorKind(site.sides, site.records, build_guard(site.sides, []))
    if first_writer == "earlier":
        await site.write(site.target, {"theirs": b"1"})

    def count_alerts():
        return {gauge.name: value for gauge, value, _ in mirror_gauges([site.status()], site.clock.unix_ms())}[
            MIRROR_FOREIGN_WRITES.name
        ]

    for _ in range(2):
        site.restart()
        await site.run()
        assert (site.is_paused, site.status().health, count_alerts()) == (True, "overlap", 1)
        assert site.status().following.in_step_ms == 0
    for words in ("overlaps the data of mirror j0", "`dwctl job cancel j0`", "`dwctl job resume j1`"):
        assert words in site.status().describe_pause()
    assert list(await held(site.target)) == (["theirs"] if first_writer == "earlier" else [])

    earlier.clear()
    site.restart()
    await site.run()
    assert (site.is_paused, site.status().health, count_alerts()) == (False, "in sync", 0)


async def test_pass_ends_at_the_next_listing_once_an_earlier_mirror_shows(sides, monkeypatch):
    earlier = []
    monkeypatch.setattr(mirror_neighbors, "list_mirrors", lambda _: earlier)
    target = await build_guard(sides, []).protect(read_spec(ARGUMENTS), 2, sides.far)
    earlier.append(SimpleNamespace(job=SimpleNamespace(job=1), spec=read_spec(ARGUMENTS | {"here": "other"})))
    with pytest.raises(Conflict, match="mirror j1"):
        await fill(target, {"new": b""})
    with pytest.raises(Conflict, match="mirror j1"):
        await anext(target.pages())
