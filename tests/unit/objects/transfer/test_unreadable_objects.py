"""Imports, copies and mirrors go on past objects that cannot be read, and list all of them."""

from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Conflict, DwError, InvalidArgument, PermissionDenied, Unavailable
from dwd.base.ids import JobId
from dwd.meta.core.control.state import TEXT_CHARACTERS_MAX
from dwd.objects.transfer import differences, lookup
from dwd.objects.transfer.import_job import ImportKind
from tests.support.fakes.cloud import serve_cloud
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.mirror_site import PAIR, list_all, prune
from tests.support.fakes.solo_job import SoloJob, carry_out
from tests.support.fakes.two_sides import TwoSides, fill, held

BROKEN = Unavailable("remote.internal_error", "the server returned InternalError")


@pytest.fixture
async def sides() -> TwoSides:
    return await TwoSides(ManualClock()).open()


async def test_counts_add_up_and_every_missing_object_is_listed(sides, monkeypatch) -> None:
    monkeypatch.setattr(differences, "PAGE_DIFFERENCES_MAX", 7)
    monkeypatch.setattr("dwd.objects.transfer.sweep.TROUBLES_MAX", 5)
    lost = [f"{'long/' * 30}{number:02}" for number in range(30)]
    await fill(sides.far, dict.fromkeys([*lost, "newer", "z"], b"source"))
    sides.clock.advance(10)
    await fill(sides.near, {"newer": b"ours"})
    sides.far.failures = {key: [PermissionDenied("remote.denied", "no")] for key in lost}
    with pytest.raises(Conflict, match="30 of 32 objects were not copied") as caught:
        await carry_out(ImportKind(sides), PAIR)
    assert caught.value.hint.startswith(
        "32 objects in the source: 1 identical, 1 newer in the target, 30 missing or different; "
        "list them with `dwctl bucket compare j1`"
    )
    assert len(f"{caught.value.message}; {caught.value.hint}") <= TEXT_CHARACTERS_MAX
    listed = [(entry.key, entry.kind) for entry in await list_all(ImportKind(sides), PAIR)]
    assert listed == [*((key, "missing") for key in lost), ("newer", "newer")]
    assert set(await held(sides.near)) == {"newer", "z"}


@pytest.mark.parametrize(("limit", "code"), [(2, "transfer.too_many_troubles"), (3, "transfer.incomplete")])
async def test_very_many_failures_keep_their_error_code_and_stop_nothing(sides, monkeypatch, limit, code) -> None:
    monkeypatch.setattr("dwd.objects.transfer.import_job.MANY_FAILURES", limit)
    await fill(sides.far, dict.fromkeys("abcz", b"source"))
    sides.far.failures = {key: [PermissionDenied("remote.denied", "no")] for key in "abc"}
    with pytest.raises(DwError, match="3 of 4 objects were not copied") as caught:
        await carry_out(ImportKind(sides), PAIR)
    assert (caught.value.code, set(await held(sides.near))) == (code, {"z"})


@pytest.mark.parametrize("token", ["x", "[]", '[false,"",-1]', '[0,"",0]'])
async def test_damaged_page_token_is_refused(sides, token) -> None:
    with pytest.raises(InvalidArgument):
        await differences.list_differences(await ImportKind(sides).compare(PAIR, JobId(1)), token)


@pytest.mark.parametrize("fault", ["status 500", "status 403", "other bytes", "fewer bytes"])
async def test_good_copy_stays_when_its_replacement_is_damaged(sides, monkeypatch, fault) -> None:
    monkeypatch.setattr("dwd.objects.s3client.core.retry_policy.TRIES_MAX", 2)
    await fill(sides.near, {"k": b"good"})
    async with serve_cloud(monkeypatch) as cloud:
        sides.far, read = cloud.bucket, cloud._read
        cloud.store("k", b"next")
        cloud.store("z", b"fine")

        def read_damaged(found, wanted):
            response = read(found, wanted)
            if found.data == b"next":
                response.body = b"nexT" if fault == "other bytes" else b"ne"
            return response

        cloud._read = read_damaged
        cloud.fault = lambda _, key: {"status 500": "before", "status 403": "denied"}.get(fault) if key == "k" else None
        with pytest.raises(Conflict, match="1 of 2 objects were not copied: 'k'"):
            await carry_out(ImportKind(sides), {**PAIR, "replace": "all"})
    assert await held(sides.near) == {"k": b"good", "z": b"fine"}


@pytest.mark.parametrize(("copied", "pending"), [(0, 10), (3, 1)])
@pytest.mark.parametrize("error", [BROKEN, Unavailable("remote.cut_off", "the connection was closed")])
async def test_import_waits_while_the_source_lists_objects_but_serves_none(sides, copied, pending, error) -> None:
    kind = ImportKind(sides)
    await fill(sides.far, earlier := {f"a{number}": b"x" for number in range(copied)})
    await carry_out(kind, PAIR)
    await fill(sides.far, later := {f"b{number}": b"x" for number in range(pending)})
    sides.far.failures = {key: [error] for key in earlier | later}
    job = SoloJob(await kind.plan(PAIR, force=False), PAIR)

    async def recover(_seconds):
        if "serves none" in "".join(job.blockers):
            sides.far.failures = {}

    job.wait = recover
    await kind.verify(job)
    assert await held(sides.near) == earlier | later


@pytest.mark.parametrize("error", [BROKEN, Unavailable("remote.cut_off", "the connection was closed")])
async def test_import_ends_with_counts_and_a_list_when_the_source_never_serves_an_object(sides, error) -> None:
    kind, keys = ImportKind(sides), [f"k{number:02}" for number in range(12)]
    await fill(sides.far, dict.fromkeys(keys, b"x"))
    sides.far.failures = {key: [error] for key in keys}
    job = SoloJob(await kind.plan(PAIR, force=False), PAIR)
    job.wait = AsyncMock()
    with pytest.raises(Conflict, match="12 of 12 objects were not copied") as caught:
        await kind.verify(job)
    assert caught.value.hint.startswith("12 objects in the source: 0 identical, 12 missing or different")
    assert sum(call.args[0] for call in job.wait.await_args_list) >= 15 * 60
    assert [entry.key for entry in await list_all(kind, PAIR)] == keys


async def test_many_damaged_objects_are_no_outage_while_others_are_served(sides) -> None:
    await fill(sides.far, {f"k{number:02}": b"x" for number in range(15)})
    sides.far.failures = {f"k{number:02}": [BROKEN] for number in range(12)}
    with pytest.raises(Conflict, match="12 of 15"):
        await carry_out(ImportKind(sides), PAIR)


async def test_repeated_import_ends_when_the_source_has_lost_most_of_what_was_copied_before(sides) -> None:
    kind = ImportKind(sides)
    await fill(sides.far, earlier := {f"a{number}": b"x" for number in range(10)})
    await carry_out(kind, PAIR)
    await fill(sides.far, {"lost": b"x", "served": b"x"})
    sides.far.failures = {key: [BROKEN] for key in (*earlier, "lost")}
    with pytest.raises(Conflict, match="1 of 12 objects were not copied"):
        await carry_out(kind, PAIR)


async def test_mirror_deletes_past_a_key_whose_lookup_fails_outside_the_listing(sides, monkeypatch) -> None:
    await fill(sides.far, {"a": b"", "damaged": b""})
    await fill(sides.near, {"damaged": b"good", "gone": b""})
    find = sides.far.find

    async def find_unless_damaged(key):
        if key == "damaged":
            raise BROKEN
        return await find(key)

    monkeypatch.setattr(lookup, "_merge_listing", AsyncMock(return_value=b""))  # as with a listing in another order
    monkeypatch.setattr(sides.far, "find", find_unless_damaged)
    tally = await prune(sides.far, sides.near)
    assert (await held(sides.near), tally.failed) == ({"damaged": b"good"}, 1)
