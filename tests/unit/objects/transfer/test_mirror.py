"""bucket.mirror: one bucket follows another, and says how far behind it is."""

import asyncio
import random  # noqa: TID251 - seeded, in a test
from collections.abc import Awaitable, Callable
from contextlib import suppress
from unittest.mock import AsyncMock

import pytest
from structlog.testing import capture_logs

from dwd.base.errors import Busy, DwError, InvalidArgument, PermissionDenied, Unavailable
from dwd.objects.s3client.core.features import is_probe
from dwd.objects.transfer.core.progress import MirrorStatus, OpenUpload, SweepProgress, decode_status, encode_status
from tests.support.fakes.cloud import FAULTS, serve_cloud
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.mirror_site import create_kind
from tests.support.fakes.solo_job import SoloJob
from tests.support.fakes.two_sides import TwoSides, fill, held

ARGUMENTS = {"remote": "aws", "there": "src", "here": "dst", "every": "600"}


class Stopped(Exception):
    """An operator has seen enough."""


async def stop(_seconds: float) -> None:
    """A job that should not have come to rest."""
    raise Stopped


@pytest.fixture
async def sides() -> TwoSides:
    return await TwoSides(ManualClock()).open()


async def follow(sides: TwoSides, looks: int, between: Callable[[int], Awaitable[None]], **more: str) -> SoloJob:
    """A mirror that looked so often; `between` is awaited after each look."""
    clock = sides.clock
    assert isinstance(clock, ManualClock)
    kind, arguments = create_kind(sides), {**ARGUMENTS, **more}
    job = SoloJob(await kind.plan(arguments, force=False), arguments)
    seen = 0

    async def wait(seconds: float) -> None:
        nonlocal seen
        following = decode_status(job.cursor)
        if following.next_ms and clock.unix_ms() - following.began_ms < 1_000:
            seen += 1
            await between(seen)
            if seen == looks:
                raise Stopped
        clock.advance(seconds)

    job.wait = wait  # type: ignore[method-assign]
    with pytest.raises(Stopped):
        await kind.run(job)
    return job


async def test_mirror_follows_and_deletes_only_when_it_is_told_to(sides: TwoSides) -> None:
    await fill(sides.far, {"a": b"1", "b": b"2"})
    await fill(sides.near, {"a": b"somebody's", "stray": b"x"})

    async def between(look: int) -> None:
        if look == 1:
            assert await held(sides.near) == {"a": b"1", "b": b"2", "stray": b"x"}
            found = await sides.far.find("b")
            assert found is not None
            await sides.far.delete([found])
            await fill(sides.far, {"c": b"3"})

    await follow(sides, 2, between)
    assert await held(sides.near) == {"a": b"1", "b": b"2", "c": b"3", "stray": b"x"}
    job = await follow(sides, 1, between=lambda _look: asyncio.sleep(0), delete="yes")
    assert await held(sides.near) == {"a": b"1", "c": b"3"}
    assert decode_status(job.cursor).tally.deleted == 2


async def test_mirror_goes_the_other_way_too(sides: TwoSides) -> None:
    await fill(sides.near, {"a": b"1"})
    await follow(sides, 1, between=lambda _look: asyncio.sleep(0), outward="yes")
    assert await held(sides.far) == {"a": b"1"}


async def test_nothing_is_deleted_while_the_source_is_empty(sides: TwoSides) -> None:
    await fill(sides.near, {"a": b"1"})
    kind, arguments = create_kind(sides), {**ARGUMENTS, "delete": "yes"}
    job = SoloJob(await kind.plan(arguments, force=False), arguments)
    job.wait = stop  # type: ignore[method-assign]
    with pytest.raises(Unavailable, match="the source is empty"):
        await kind.run(job)
    assert await held(sides.near) == {"a": b"1"}


async def test_lag_grows_while_something_cannot_be_copied(sides: TwoSides) -> None:
    clock = sides.clock
    await fill(sides.far, {"a": b"1"})
    lags: list[float | None] = []

    async def between(_look: int) -> None:
        sides.far.failures["b"] = [PermissionDenied("remote.denied", "not yours")]
        await fill(sides.far, {"b": b"2"})

    job = await follow(sides, 3, between)
    following = decode_status(job.cursor)
    lags.append(following.lag_seconds(clock.unix_ms()))
    assert lags == [1200.0]
    assert "1 object cannot be copied, such as 'b': not yours" in job.blockers[-1]
    assert MirrorStatus().lag_seconds(clock.unix_ms()) is None


async def test_mirror_waits_whatever_is_wrong(sides: TwoSides) -> None:
    kind = create_kind(sides)
    job = SoloJob(await kind.plan(ARGUMENTS, force=False), ARGUMENTS)

    async def gone(_between: object) -> None:
        raise PermissionDenied("remote.denied", "not yours")

    sides.there, job.wait = gone, stop  # type: ignore[method-assign, assignment]
    with pytest.raises(Unavailable, match="not yours"):
        await kind.run(job)


@pytest.mark.parametrize(
    "gone", [Unavailable("remote.unreachable", "away"), PermissionDenied("remote.denied", "not yours")]
)
async def test_mirror_ends_though_its_remote_is_gone(sides: TwoSides, gone: DwError) -> None:
    arguments = {**ARGUMENTS, "outward": "yes"}
    kind = create_kind(sides)
    plan = await kind.plan(arguments, force=False)
    uploads = [OpenUpload(key=key, etag="e", upload=await sides.far.begin_upload(key), part_bytes=1) for key in "ab"]
    cursor = encode_status(MirrorStatus(tally=SweepProgress().with_uploads(uploads)))

    async def refuse(_key: str, _upload: str) -> None:
        raise gone

    original, sides.far.abort_upload = sides.far.abort_upload, refuse  # type: ignore[method-assign]
    with capture_logs() as told:
        await kind.cancelled(SoloJob(plan, arguments, cursor=cursor))
    assert {one["upload"] for one in told} == {one.upload for one in uploads}
    sides.far.abort_upload = original  # type: ignore[method-assign]
    await kind.cancelled(SoloJob(plan, arguments, cursor=cursor))
    assert sides.theirs._buckets["src"].uploads == {}


@pytest.mark.parametrize("wrong", [{"every": "5"}, {"every": "soon"}, {"delete": "maybe"}, {"replace": "all"}])
async def test_wrong_arguments_are_refused(sides: TwoSides, wrong: dict[str, str]) -> None:
    with pytest.raises(InvalidArgument):
        await create_kind(sides).plan({**ARGUMENTS, **wrong}, force=False)


def test_cursor_comes_back() -> None:
    following = MirrorStatus(began_ms=1, in_step_ms=2, next_ms=3)
    assert decode_status(encode_status(following)) == following


async def test_objects_of_probes_are_neither_copied_nor_deleted(sides: TwoSides) -> None:
    running = {f"a/.dwd-probe-{'1' * 16}": b"x"}
    await fill(sides.far, {f".dwd-probe-{'0' * 16}": b"x", ".dwd-probe-notes": b"1"})
    await fill(sides.near, running | {"surplus": b"2"})
    await follow(sides, 1, AsyncMock(), delete="yes")
    assert await held(sides.near) == running | {".dwd-probe-notes": b"1"}


async def test_source_counts_as_empty_when_only_a_probe_is_there(sides: TwoSides) -> None:
    await fill(sides.far, {f".dwd-probe-{'0' * 16}": b"x"})
    await fill(sides.near, {"a": b"1"})
    with pytest.raises(Unavailable, match="empty_source"):
        await follow(sides, 1, AsyncMock(), delete="yes")


@pytest.mark.parametrize("conditions", [True, False])
async def test_outward_mirror_catches_up_when_requests_fail_or_arrive_late(sides, monkeypatch, conditions) -> None:
    async def run_pass() -> None:
        job = SoloJob(plan, arguments, cursor=jobs[-1].cursor if jobs else b"")
        jobs.append(job)

        async def stop_after_the_pass(_seconds: float) -> None:
            if job.cursor and decode_status(job.cursor).next_ms:
                raise Stopped

        job.wait = stop_after_the_pass
        with suppress(Stopped):
            await kind.run(job)

    jobs: list[SoloJob] = []
    rng, arguments, kind = random.Random(1), {**ARGUMENTS, "outward": "yes", "delete": "yes"}, create_kind(sides)
    monkeypatch.setattr("dwd.objects.s3client.core.retry_policy.TRIES_MAX", 2)
    monkeypatch.setattr("dwd.objects.s3client.bucket.DATE_SECONDS", 0)
    async with serve_cloud(monkeypatch, conditions=conditions, versioned=True) as cloud:
        sides.far = cloud.bucket
        plan = await kind.plan(arguments, force=False)
        cloud.fault = lambda *_: rng.choice(FAULTS) if rng.random() < 0.25 else None
        for _ in range(12):
            await fill(sides.near, {key: rng.randbytes(9) for key in rng.sample("abcdef", 3)})
            await sides.near.delete(list(filter(None, [await sides.near.find(rng.choice("abcdef"))])))
            with suppress(Unavailable, Busy):
                await run_pass()
        cloud.fault = lambda *_: None
        assert cloud.late
        cloud.unix_ms *= 2
        cloud.deliver()
        await run_pass()
        mirrored = {key: version.data for key, version in cloud.current().items() if not is_probe(key)}
        assert mirrored == await held(sides.near)
