"""bucket.import: everything arrives as it was, is proven, and nothing else is touched."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Busy, Conflict, Corrupt, DwError, InvalidArgument, Unavailable
from dwd.base.units import MIB
from dwd.objects.core.names import NULL
from dwd.objects.s3client.ports import RemoteObject
from dwd.objects.transfer import size_estimate
from dwd.objects.transfer.core.comparison import MODIFIED
from dwd.objects.transfer.core.progress import decode
from dwd.objects.transfer.import_job import ImportKind
from dwd.objects.transfer.sweep import TRIES, Sweep
from dwd.objects.values import SOURCE_ETAG, CopySource, ObjectHeaders
from dwd.runtime.pacing import TokenBucket
from tests.contract.remote_bucket_contract import PART_BYTES, STRANGE_KEYS, Given, md5, pattern
from tests.support.fakes.gateway import ALICE
from tests.support.fakes.in_flight import InFlight
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.mirror_site import prune
from tests.support.fakes.solo_job import SoloJob, carry_out
from tests.support.fakes.two_sides import TwoSides, fill, held, put_in_parts

ARGUMENTS = {"remote": "aws", "there": "src", "here": "dst"}
HEADERS = ObjectHeaders(content_type="text/x", system={"cache-control": "no-cache"}, user={"a": "b"}, tags={"t": "v"})


@pytest.fixture
async def sides() -> TwoSides:
    return await TwoSides(ManualClock()).open()


def advance(sides: TwoSides, seconds: float = 10) -> None:
    clock = sides.clock
    assert isinstance(clock, ManualClock)
    clock.advance(seconds)


async def find(sides: TwoSides, key: str) -> RemoteObject:
    found = await sides.near.find(key)
    assert found is not None
    return found


async def test_every_object_arrives_with_its_headers_and_date(sides: TwoSides) -> None:
    objects = {key: key.encode() * 100 for key in STRANGE_KEYS} | {"empty": b""}
    await fill(sides.far, objects, HEADERS)
    written = sides.clock.unix_ms() / 1_000
    advance(sides)
    job = await carry_out(ImportKind(sides), ARGUMENTS)
    assert await held(sides.near) == objects
    arrived = (await find(sides, "dir/")).headers
    assert arrived.user == {"a": "b", MODIFIED: f"{written:.3f}", SOURCE_ETAG: md5(b"dir/" * 100)}
    assert (arrived.content_type, arrived.system, arrived.tags) == ("text/x", HEADERS.system, HEADERS.tags)
    assert job.result.startswith(f"{len(objects)} objects (")
    assert job.done == job.plan.total == sum(map(len, objects.values()))


async def test_nothing_is_moved_when_all_is_there(sides: TwoSides) -> None:
    await fill(sides.far, {"a": b"1", "b": b"2"})
    await carry_out(ImportKind(sides), ARGUMENTS)
    sides.far.reads.clear()
    await carry_out(ImportKind(sides), ARGUMENTS)
    assert sides.far.reads == []


async def test_only_what_begins_with_the_prefix_comes(sides: TwoSides) -> None:
    await fill(sides.far, {"a/1": b"1", "b/1": b"2"})
    await fill(sides.near, {"z": b"0", **{f"{number}": b"" for number in range(3)}})
    await carry_out(ImportKind(sides), {**ARGUMENTS, "prefix": "b/"})
    assert "a/1" not in await held(sides.near)
    assert (await held(sides.near))["b/1"] == b"2"


async def test_copy_in_parts_has_the_etag_of_its_source(sides: TwoSides) -> None:
    parts = [pattern(PART_BYTES), pattern(PART_BYTES)[::-1], b"end"]
    etag = await put_in_parts(sides.far, "large", parts, HEADERS)
    await carry_out(ImportKind(sides), ARGUMENTS)
    found = await find(sides, "large")
    assert (found.etag, found.headers.tags, found.headers.user[SOURCE_ETAG]) == (etag, HEADERS.tags, etag)
    assert await held(sides.near) == {"large": b"".join(parts)}


async def test_bytes_that_nothing_speaks_for_are_read_twice_and_not_a_third_time(sides: TwoSides) -> None:
    sides.far.opaque = True
    await fill(sides.far, {"k": b"secret", "empty": b""})
    await carry_out(ImportKind(sides), ARGUMENTS)
    assert sides.far.reads.count("k") == 3  # once to see that nothing speaks for it
    assert await held(sides.near) == {"k": b"secret", "empty": b""}
    sides.far.reads.clear()
    await carry_out(ImportKind(sides), ARGUMENTS)
    assert sides.far.reads == []


async def test_copy_is_not_completed_when_the_source_gives_other_bytes_the_second_time(sides: TwoSides) -> None:
    sides.far.opaque = True
    await fill(sides.far, {"k": b"first!"})
    kept = await sides.far.find("k")
    assert kept is not None
    body = {"now": b"first!"}

    def flip(_key: str) -> None:
        stored = sides.theirs._buckets["src"].objects["k"]
        body["now"] = body["now"][::-1]
        sides.theirs._buckets["src"].objects["k"] = type(stored)(info=stored.info, data=body["now"])

    sides.far.told = flip
    with pytest.raises(Conflict, match="two reads of 'k' returned different data"):
        await carry_out(ImportKind(sides), ARGUMENTS)
    assert await held(sides.near) == {}
    assert sides.ours._buckets["dst"].uploads == {}


async def test_newer_objects_stay_unless_all_are_to_be_replaced(sides: TwoSides) -> None:
    await fill(sides.near, {"old": b"ours", "new": b"ours"})
    advance(sides)
    await fill(sides.far, {"old": b"theirs", "new": b"theirs"})
    advance(sides)
    await fill(sides.near, {"new": b"newer"})
    job = await carry_out(ImportKind(sides), ARGUMENTS)
    assert await held(sides.near) == {"old": b"theirs", "new": b"newer"}
    assert "1 is newer in the target and was skipped: 'new'" in job.result
    await carry_out(ImportKind(sides), {**ARGUMENTS, "replace": "all"})
    assert await held(sides.near) == {"old": b"theirs", "new": b"theirs"}


@pytest.mark.parametrize("opaque", [False, True])
async def test_copy_is_replaced_though_it_arrived_after_its_source_was_overwritten(
    sides: TwoSides, *, opaque: bool
) -> None:
    sides.far.opaque = opaque
    sides.ours._clock = ahead = ManualClock()
    ahead.advance(60)
    await fill(sides.far, {"k": b"first"})
    await carry_out(ImportKind(sides), ARGUMENTS)
    advance(sides)
    await fill(sides.far, {"k": b"later"})
    await carry_out(ImportKind(sides), ARGUMENTS)
    assert await held(sides.near) == {"k": b"later"}


async def test_copy_that_was_written_to_since_stays_though_its_metadata_were_kept(sides: TwoSides) -> None:
    await fill(sides.far, {"k": b"first"})
    await carry_out(ImportKind(sides), ARGUMENTS)
    advance(sides)
    await fill(sides.far, {"k": b"theirs"})
    advance(sides)
    said = (await find(sides, "k")).headers
    now = {MODIFIED: str(sides.clock.unix_ms() // 1_000)}
    await fill(sides.near, {"k": b"ours"}, replace(said, user={**said.user, **now}))
    job = await carry_out(ImportKind(sides), ARGUMENTS)
    assert await held(sides.near) == {"k": b"ours"}
    assert "1 is newer in the target and was skipped: 'k'" in job.result


async def test_copy_that_was_edited_since_stays_though_its_metadata_tell_of_no_change(sides: TwoSides) -> None:
    await fill(sides.far, {"k": b"first"})
    await carry_out(ImportKind(sides), ARGUMENTS)
    advance(sides)
    await fill(sides.far, {"k": b"theirs"})
    advance(sides)
    await fill(sides.near, {"k": b"ours"}, (await find(sides, "k")).headers)
    await carry_out(ImportKind(sides), ARGUMENTS)
    assert await held(sides.near) == {"k": b"ours"}


async def test_what_an_application_copied_over_a_copy_stays(sides: TwoSides) -> None:
    await fill(sides.far, {"k": b"old", "n": b"new"})
    await carry_out(ImportKind(sides), ARGUMENTS)
    advance(sides)
    source, deadline = CopySource(bucket="dst", key="n"), sides.clock.monotonic() + 10
    await sides.ours.copy(ALICE, source, "dst", "k", deadline=deadline)
    await carry_out(ImportKind(sides), ARGUMENTS)
    assert await held(sides.near) == {"k": b"new", "n": b"new"}


async def test_copy_that_was_edited_to_the_same_size_is_repaired(sides: TwoSides) -> None:
    await fill(sides.far, {"k": b"right"})
    await carry_out(ImportKind(sides), ARGUMENTS)
    await fill(sides.near, {"k": b"wrong"}, (await find(sides, "k")).headers)
    await carry_out(ImportKind(sides), {**ARGUMENTS, "replace": "all"})
    assert await held(sides.near) == {"k": b"right"}


@pytest.mark.parametrize(
    "error",
    [
        Conflict("remote.archived", "not like this"),
        DwError("remote.refused", "not like this"),
        Unavailable("remote.internal_error", "not like this"),
        Unavailable("remote.cut_off", "not like this"),
        Unavailable("remote.timeout", "not like this"),
        Busy("remote.slow_down", "not like this"),
    ],
)
async def test_object_that_cannot_be_copied_stops_no_other_and_is_named(sides: TwoSides, error: DwError) -> None:
    await fill(sides.far, {"a": b"1", "ice": b"2", "z": b"3"})
    sides.far.failures["ice"] = [error]
    with pytest.raises(Conflict, match="1 of 3 objects were not copied: 'ice': not like this"):
        await carry_out(ImportKind(sides), ARGUMENTS)
    assert await held(sides.near) == {"a": b"1", "z": b"3"}


async def test_object_is_tried_again_when_that_may_help(sides: TwoSides) -> None:
    await fill(sides.far, {"k": b"1"})
    damaged, cut = Corrupt("remote.damaged", "damaged"), Unavailable("remote.cut_off", "cut")
    sides.far.failures["k"] = [damaged, cut]
    sides.far.told = lambda _key: sides.far.failures.clear() if len(sides.far.reads) > 2 else None
    await carry_out(ImportKind(sides), ARGUMENTS)
    assert await held(sides.near) == {"k": b"1"}


@pytest.mark.parametrize("code", ["remote.unreachable", "remote.keys_expired"])
async def test_job_waits_when_the_server_is_away_or_wants_new_keys(sides: TwoSides, code: str) -> None:
    await fill(sides.far, {"k": b"1"})
    sides.far.failures["k"] = [Unavailable(code, "not now")]
    with pytest.raises(Unavailable):
        await carry_out(ImportKind(sides), ARGUMENTS)


async def test_what_changes_meanwhile_is_copied_by_the_next_sweep(sides: TwoSides) -> None:
    await fill(sides.far, {"k": b"first", "gone": b"x"})

    def write(_key: str) -> None:
        sides.far.told = lambda _key: None
        objects = sides.theirs._buckets["src"].objects
        del objects["gone"]
        info = objects["k"].info
        objects["k"] = type(objects["k"])(
            info=type(info)(
                **{**{name: getattr(info, name) for name in info.__slots__}, "etag": md5(b"later"), "size": 5}
            ),
            data=b"later",
        )

    sides.far.told = write
    await carry_out(ImportKind(sides), ARGUMENTS)
    assert await held(sides.near) == {"k": b"later"}


async def test_another_runner_goes_on_with_the_parts_that_are_there(sides: TwoSides) -> None:
    parts = [pattern(PART_BYTES), pattern(PART_BYTES)[::-1], b"end"]
    await put_in_parts(sides.far, "large", parts)
    kind = ImportKind(sides)
    first = SoloJob(await kind.plan(ARGUMENTS, force=False), ARGUMENTS)

    class Killed(Exception):
        """The runner's end."""

    def kill(_key: str) -> None:
        if sides.ours._buckets["dst"].uploads and any(
            len(one.parts) == 2 for one in sides.ours._buckets["dst"].uploads.values()
        ):
            raise Killed

    original = sides.near.put_part

    async def put_part(key: str, upload: str, number: int, body: object) -> object:
        made = await original(key, upload, number, body)  # type: ignore[arg-type]
        kill(key)
        return made

    sides.near.put_part = put_part  # type: ignore[method-assign, assignment]
    with pytest.raises(Killed):
        await kind.run(first)
    assert len(decode(first.cursor).uploads) == 1
    sides.near.put_part = original  # type: ignore[method-assign]
    sides.far.reads.clear()
    second = SoloJob(first.plan, ARGUMENTS, cursor=first.cursor)
    await kind.run(second)
    assert len(sides.far.reads) <= 1
    assert await held(sides.near) == {"large": b"".join(parts)}


async def test_parts_go_when_the_job_is_cancelled(sides: TwoSides) -> None:
    upload = await sides.near.begin_upload("k")
    kind = ImportKind(sides)
    plan = await kind.plan(ARGUMENTS, force=False)
    begun = {"key": "k", "etag": "e", "upload": upload, "part_bytes": 1}
    cursor = b'{"troubles":[],"uploads":[' + str(begun).replace("'", '"').encode() + b"]}"
    await kind.cancelled(SoloJob(plan, ARGUMENTS, cursor=cursor))
    assert sides.ours._buckets["dst"].uploads == {}


@pytest.mark.parametrize("pages_max", [0, 20])
async def test_probe_objects_are_not_counted(sides, monkeypatch, pages_max):
    monkeypatch.setattr(size_estimate, "PLANNED_PAGES_MAX", pages_max)
    await fill(sides.far, {f".dwd-probe-{'0' * 16}": b"probe", "k": b"1"})
    kind = ImportKind(sides)
    plan = await kind.plan(ARGUMENTS, force=False)
    job = SoloJob(plan, ARGUMENTS)
    await kind.run(job)
    assert (plan.total if pages_max else job.total) == 1


async def test_probe_versions_are_not_counted_and_need_no_versioning():
    async def pages(**_options):
        yield [SimpleNamespace(key=f".dwd-probe-{'0' * 16}", size=5, version="v1", marker=False)]
        yield [SimpleNamespace(key="k", size=1, version=NULL, marker=False)]

    source = SimpleNamespace(pages=pages, bucket=SimpleNamespace(has_object_lock=AsyncMock(return_value=False)))
    target, job = AsyncMock(), AsyncMock(cursor=b"")
    assert str(await size_estimate.count_versions(source, target, "")) == "1 version, 1 B"
    target.require_compatible.assert_awaited_once_with(has_versions=False, has_locks=False)
    await size_estimate.count_all_versions(job, source, "")
    assert job.report.await_args.kwargs["total"] == 1


async def test_job_can_be_cancelled_while_it_counts(sides: TwoSides, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(size_estimate, "PLANNED_PAGES_MAX", 0)
    await fill(sides.far, {"k": b"1"})
    kind = ImportKind(sides)
    job = SoloJob(await kind.plan(ARGUMENTS, force=False), ARGUMENTS)
    await kind.run(job)
    assert (job.step_name, job.total) == ("count", 1)
    await kind.cancelled(job)


async def test_slow_source_has_the_time_it_takes(sides: TwoSides) -> None:
    """24 bodies at a time, of a source that sends 1 MiB a second."""
    deadlines: list[float] = []
    original = sides.ours.put_part

    async def put_part(*arguments: Any, deadline: float) -> Any:
        deadlines.append(deadline)
        return await original(*arguments, deadline=deadline)

    sides.ours.put_part = put_part  # type: ignore[method-assign]
    upload = await sides.near.begin_upload("k")
    await sides.near.put_part("k", upload, 1, Given(pattern(PART_BYTES)))
    assert deadlines[0] - sides.clock.monotonic() > PART_BYTES / (MIB / 24)


async def test_bytes_pass_as_fast_as_they_may(sides: TwoSides) -> None:
    await fill(sides.far, {"k": pattern(3_000_000)})
    clock = sides.clock
    sides.bucket_rate = TokenBucket(clock, rate=1_000_000, burst=1_000_000)
    kind = ImportKind(sides)
    job = SoloJob(await kind.plan(ARGUMENTS, force=False), ARGUMENTS)
    waited = []

    async def wait(seconds: float) -> None:
        waited.append(seconds)
        advance(sides, max(seconds, 0.001))

    job.wait = wait  # type: ignore[method-assign]
    await kind.run(job)
    assert 1.9 < sum(waited) < 3.1


@pytest.mark.parametrize(
    "arguments",
    [
        {"remote": "aws", "there": "src"},
        {**ARGUMENTS, "secret": "s"},
        {**ARGUMENTS, "replace": "some"},
        {**ARGUMENTS, "rate": "fast"},
    ],
)
async def test_wrong_arguments_are_refused(sides: TwoSides, arguments: dict[str, str]) -> None:
    with pytest.raises(InvalidArgument):
        await ImportKind(sides).plan(arguments, force=False)


async def test_import_fails_when_a_key_stays_listed_but_cannot_be_found(sides: TwoSides) -> None:
    await fill(sides.far, {"a": b"1", "k": b"2"})
    sides.far.failures["k"] = [DwError("remote.no_such_key", "no such key")]
    with pytest.raises(Conflict, match="1 of 2 objects were not copied: 'k': it is listed"):
        await carry_out(ImportKind(sides), ARGUMENTS)


async def test_import_fails_when_the_target_confirms_what_it_did_not_store(sides: TwoSides) -> None:
    await fill(sides.far, {"k": b"1"})
    sides.near.put = AsyncMock(return_value=md5(b"1"))  # type: ignore[method-assign]
    with pytest.raises(Conflict, match="'k': the target accepted it but did not store it"):
        await carry_out(ImportKind(sides), ARGUMENTS)


async def test_key_does_not_count_as_deleted_when_a_page_ends_earlier(sides: TwoSides) -> None:
    await fill(sides.far, {"a": b"1", "k": b"2"})
    sides.far.failures["k"] = [DwError("remote.no_such_key", "no such key")]
    whole = sides.far.pages

    async def pages(*, prefix="", after=""):
        short = bool(sides.far.reads)
        sides.far.reads.clear()
        async for page in whole(prefix=prefix, after=after):
            for part in (page[:1], page[1:]) if short else (page,):
                yield part

    sides.far.pages = pages  # type: ignore[method-assign]
    with pytest.raises(Conflict, match="'k': it is listed"):
        await carry_out(ImportKind(sides), ARGUMENTS)


@pytest.mark.parametrize("code", ["remote.cut_off", "remote.internal_error"])
async def test_object_is_not_skipped_when_its_whole_server_fails(sides: TwoSides, code: str) -> None:
    await fill(sides.far, {"k": b"1"})
    sides.far.failures["k"] = [outage := Unavailable(code, "not now")]
    sides.far.told = lambda _key: setattr(sides.theirs, "list", AsyncMock(side_effect=outage))
    kind = ImportKind(sides)
    job = SoloJob(await kind.plan(ARGUMENTS, force=False), ARGUMENTS)
    with pytest.raises(Unavailable):
        await kind.run(job)
    assert decode(job.cursor).after == ""


async def test_forced_import_names_a_damaged_object_and_leaves_no_parts(sides: TwoSides) -> None:
    await put_in_parts(sides.far, "k", [b"1"])
    sides.far.failures["k"] = [Unavailable("remote.cut_off", "cut")]
    job = await carry_out(ImportKind(sides), {**ARGUMENTS, "best_effort": "yes"})
    assert job.result.startswith("1 of 1 objects were not copied: 'k': cut; the copy is incomplete; list them")
    assert (len(sides.far.reads), sides.ours._buckets["dst"].uploads) == (2 * TRIES, {})


async def test_import_waits_after_an_unknown_error_that_a_mirror_leaves_to_its_next_pass(sides: TwoSides) -> None:
    await fill(sides.far, {"k": b"1", "z": b"2"})
    sides.far.failures["k"] = [Unavailable("blocks.no_devices", "a device is down")]
    job = SoloJob(await ImportKind(sides).plan(ARGUMENTS, force=False), ARGUMENTS)
    tally = await Sweep(job, sides.far, sides.near, decode(b""), replaces_newer=True, is_mirror=True).run()
    assert (tally.copied, [failure.key for failure in tally.troubles]) == (1, ["k"])
    with pytest.raises(Unavailable, match="'k': a device is down"):
        await carry_out(ImportKind(sides), ARGUMENTS)


async def test_mirror_keeps_a_key_that_the_source_cannot_look_up_and_deletes_the_next(sides: TwoSides) -> None:
    await fill(sides.far, {"z": b""})
    await fill(sides.near, {"damaged": b"", "gone": b"", "z": b""})
    sides.far.find = AsyncMock(side_effect=[Busy("remote.slow_down", "503"), None])
    tally = await prune(sides.far, sides.near)
    assert (set(await held(sides.near)), tally.troubles[0].key) == ({"damaged", "z"}, "damaged")


@pytest.mark.parametrize(("small_bytes", "expected"), [(1, 48), (0, 8)])
async def test_more_objects_are_in_flight_when_they_are_small(
    sides: TwoSides, monkeypatch: pytest.MonkeyPatch, small_bytes: int, expected: int
) -> None:
    monkeypatch.setattr("dwd.objects.transfer.sweep.SMALL_BYTES_MAX", small_bytes)
    await fill(sides.far, objects := {f"k{number}": b"x" for number in range(100)})
    reads = InFlight(monkeypatch, sides.far, "open", after=40, expected=expected)
    await carry_out(ImportKind(sides), ARGUMENTS)
    assert (await held(sides.near), reads.peak) == (objects, expected)


@pytest.mark.slow
async def test_more_parts_are_in_flight_when_the_first_were_quick(
    sides: TwoSides, monkeypatch: pytest.MonkeyPatch
) -> None:
    etag = await put_in_parts(sides.far, "k", [bytes(PART_BYTES)] * 7)
    reads = InFlight(monkeypatch, sides.far, "open", after=2, expected=5)
    await carry_out(ImportKind(sides), ARGUMENTS)
    assert ((await find(sides, "k")).etag, reads.peak) == (etag, 5)
