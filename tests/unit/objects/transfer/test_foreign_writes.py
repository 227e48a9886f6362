"""An outward mirror pauses before it destroys what others wrote to its target during an outage, and only then."""

from __future__ import annotations

from dataclasses import replace

import pytest

from dwd.base.errors import InvalidArgument, PermissionDenied, Unavailable
from dwd.features.alerting.signals.control import mirror_gauges
from dwd.objects.transfer.core.comparison import build_copy_headers
from dwd.objects.transfer.core.progress import decode_status
from dwd.objects.transfer.mirror_job import MirrorKind
from tests.support.fakes.mirror_site import MirrorSite
from tests.support.fakes.proofs import proves
from tests.support.fakes.two_sides import held, put_in_parts
from tests.support.features.alerts import alerts  # noqa: F401

OURS = {"a": b"ours", "b": b"ours", "c": b"ours"}


class Crash(Exception):
    """The node dies."""


async def start(**options) -> MirrorSite:
    site = MirrorSite(**{"delete": "yes", **options})
    await site.sides.open()
    await site.write(site.source, OURS)
    return site


async def start_in_sync(**options) -> MirrorSite:
    site = await start(**options)
    await site.run()
    assert await held(site.target) == OURS
    return site


async def resume(site: MirrorSite) -> bool:
    """Returns whether the mirror pauses when a node takes it up again."""
    site.restart()
    await site.run()
    return site.is_paused


@pytest.mark.parametrize("skew_seconds", [-840, 0, 840])
async def test_mirror_pauses_and_names_what_others_changed_during_an_outage(skew_seconds) -> None:
    site = await start_in_sync(skew_seconds=skew_seconds)
    await site.write(site.source, {"c": b"late", "pending": b"late"})
    await site.write(site.target, {"a": b"them", "c": b"them", "new": b"them"})
    await site.delete(site.target, "b")
    for _ in range(2):
        assert await resume(site)
        assert await held(site.target) == {"a": b"them", "c": b"them", "new": b"them"}
    assert await site.differences() == {
        "a": "overwritten_there",
        "b": "deleted_there",
        "c": "changed_both",
        "new": "created_there",
        "pending": "missing",
    }
    assert site.status().health == "foreign writes"
    advice = site.status().describe_foreign_writes()
    assert "others changed 4 objects in the target, such as 'a', 'c', 'new'" in advice
    assert "`dwctl bucket import s3://src/ dst --remote aws --foreign-writes`" in advice
    assert "`dwctl bucket mirror dst s3://src/ --remote aws --every 10s --delete`" in advice


@pytest.mark.parametrize("key", ["a", "new"])
async def test_one_write_pauses_the_mirror(key) -> None:
    site = await start_in_sync()
    await site.write(site.target, {key: b"them"})
    assert (await resume(site), await held(site.target)) == (True, OURS | {key: b"them"})


async def test_target_that_lost_its_copies_during_an_outage_is_filled_again() -> None:
    site = await start_in_sync()
    await site.delete(site.target, *OURS)
    site.advance()
    assert (await resume(site), await held(site.target)) == (False, OURS)


async def test_object_that_enters_the_source_with_an_old_time_does_not_pause_the_mirror() -> None:
    site = await start()
    objects = site.sides.ours._buckets["dst"].objects
    hidden = objects.pop("b")
    await site.run()
    objects["b"] = hidden
    site.advance()
    assert (await resume(site), await held(site.target)) == (False, OURS)


@pytest.mark.parametrize("skew_seconds", [-840, 840])
async def test_only_foreign_writes_are_brought_back_and_the_mirror_goes_on(skew_seconds) -> None:
    site = await start_in_sync(skew_seconds=skew_seconds)
    await site.delete(site.source, "b")
    await site.write(site.source, {"c": b"late"})
    await site.write(site.target, {"a": b"them"})
    await put_in_parts(site.target, "new", [b"them"])
    assert await resume(site)
    assert (await site.bring_back()).startswith("2 objects (8 B) are identical")
    expected = {"a": b"them", "c": b"late", "new": b"them"}
    assert (await resume(site), await held(site.source), await held(site.target)) == (False, expected, expected)
    assert site.status().health == "in sync"
    await site.write(site.source, {"a": b"next"})
    assert (await resume(site), (await held(site.target))["a"]) == (False, b"next")


async def test_key_changed_on_both_sides_is_replaced_only_on_request() -> None:
    site = await start_in_sync()
    await site.write(site.source, {"a": b"late"})
    await site.write(site.target, {"a": b"them"})
    assert await resume(site)
    assert "skipped: 'a'" in await site.bring_back()
    assert (await resume(site), (await held(site.source))["a"]) == (True, b"late")
    await site.bring_back(replace="all")
    assert (await resume(site), (await held(site.source))["a"]) == (False, b"them")


async def test_unmirrored_copy_of_an_imported_object_is_not_replaced() -> None:
    site = await start_in_sync()
    await site.write(site.source, {"imported": b"late"})
    headers = build_copy_headers(await site.source.find("imported"), modified_unix_ms=0)
    await site.write(site.source, {"a": b"late"}, headers=headers)  # as a client's CopyObject does
    await site.write(site.target, {"a": b"them"})
    assert await resume(site)
    assert (await site.differences())["a"] == "changed_both"
    await site.bring_back()
    assert (await held(site.source))["a"] == b"late"


async def test_object_that_others_wrote_again_after_its_import_is_imported_again() -> None:
    site = await start_in_sync()
    for content in (b"them", b"more"):
        await site.write(site.target, {"a": content})
        assert await resume(site)
        await site.bring_back()
        assert (await held(site.source))["a"] == content


async def test_foreign_writes_are_not_imported_without_a_paused_mirror() -> None:
    site = await start_in_sync()
    with pytest.raises(InvalidArgument, match="has paused"):
        await site.bring_back()


async def test_new_mirror_overwrites_on_purpose_after_the_paused_one_is_cancelled() -> None:
    site = await start_in_sync()
    await site.write(site.target, {"a": b"them", "new": b"them"})
    assert await resume(site)
    await site.kind.cancelled(site.job)
    assert site.meta.rows == {}
    site.start_job(2)
    await site.run()
    assert (site.is_paused, await held(site.target)) == (False, OURS)


async def test_objects_that_others_made_from_copies_are_foreign() -> None:
    site = await start_in_sync()
    inherited = (await site.target.find("a")).headers
    await site.write(site.target, {"a": b"edit", "renamed": b"ours"}, headers=inherited)
    assert await resume(site)
    assert await site.differences() == {"a": "overwritten_there", "renamed": "created_there"}


@pytest.mark.parametrize("in_parts", [False, True])
async def test_own_write_without_acknowledgement_does_not_pause_the_mirror(monkeypatch, in_parts) -> None:
    site = await start_in_sync()
    site.advance()
    for key in ("a", "brief"):
        await (put_in_parts(site.source, key, [b"second"]) if in_parts else site.write(site.source, {key: b"second"}))

    async def crash(*_arguments):
        raise Crash

    with monkeypatch.context() as patch, pytest.raises(Crash):  # noqa: PT012
        patch.setattr("dwd.objects.transfer.sweep.Sweep._find_bad_copies", crash)
        await site.run()
    assert (await held(site.target))["brief"] == b"second"
    await site.write(site.source, {"a": b"third"})
    await site.delete(site.source, "brief")
    assert (await resume(site), await held(site.target)) == (False, OURS | {"a": b"third"})


async def test_earlier_contents_of_the_target_never_pause_the_mirror() -> None:
    site = await start()
    await site.write(site.target, {"a": b"ours", "b": b"ours", "c": b"stale", "stray": b"x"})
    await site.run()
    await site.write(site.source, {"a": b"next"})
    await site.delete(site.source, "b")
    assert (await resume(site), await held(site.target)) == (False, {"a": b"next", "c": b"ours"})


async def test_outage_during_the_first_pass_protects_only_later_writes() -> None:
    site = await start()
    await site.write(site.target, {"stray": b"x"})
    site.target.put = None
    with pytest.raises(TypeError):
        await site.run()
    del site.target.put
    await site.write(site.target, {"new": b"them"})
    assert await resume(site)
    assert await site.differences() == {**dict.fromkeys(OURS, "missing"), "new": "created_there", "stray": "extra"}


async def test_mirror_repairs_its_target_while_it_runs_without_interruption() -> None:
    site = await start()

    async def damage():
        await site.write(site.target, {"a": b"them", "new": b"them"})
        await site.delete(site.target, "b")
        assert await site.differences() == {"a": "differs", "b": "missing", "new": "extra"}

    await site.run(damage)
    assert (site.is_paused, await held(site.target)) == (False, OURS)


async def test_suspended_machine_counts_as_an_outage(monkeypatch) -> None:
    site = await start()

    async def suspend():
        monotonic = site.clock.monotonic
        await site.write(site.target, {"a": b"them"})
        site.advance(60)
        monkeypatch.setattr(site.clock, "monotonic", lambda: monotonic() - 60)

    await site.run(suspend)
    assert (site.is_paused, (await held(site.target))["a"]) == (True, b"them")


@pytest.mark.parametrize("key", ["a", "new"])
async def test_write_between_the_survey_and_the_next_pass_is_protected(key) -> None:
    site = await start_in_sync(every="600")
    site.restart()

    async def write_while_waiting(seconds):
        if not (await held(site.target)).get(key, b"").startswith(b"them"):
            await site.write(site.target, {key: b"them"})
        site.advance(seconds)

    site.job.wait = write_while_waiting
    with pytest.raises(Unavailable, match=f"someone else wrote '{key}'"):
        await site.kind.run(site.job)
    await site.run()
    assert (site.is_paused, (await held(site.target))[key]) == (True, b"them")


async def test_new_key_is_left_alone_until_the_source_gets_the_same_key() -> None:
    site = await start_in_sync(delete="no")
    await site.write(site.target, {"invoice-7": b"them"})
    assert not await resume(site)
    assert not await resume(site)
    with pytest.raises(Unavailable, match="invoice-7"):
        await site.run(lambda: site.write(site.source, {"invoice-7": b"ours"}))
    await site.run()
    assert (site.is_paused, (await held(site.target))["invoice-7"]) == (True, b"them")


async def test_target_object_that_cannot_be_looked_up_is_not_overwritten(monkeypatch) -> None:
    site = await start_in_sync()
    await site.write(site.target, {"a": b"them"})

    async def deny(_key):
        raise PermissionDenied("remote.denied", "no")

    monkeypatch.setattr(site.target, "find", deny)
    assert await resume(site)


@pytest.mark.parametrize("from_backup", [False, True])
async def test_copies_are_protected_when_the_cluster_went_back_in_time(from_backup) -> None:
    site = await start_in_sync()
    bucket = site.sides.ours._buckets["dst"]
    rows, cursor, objects = dict(site.meta.rows), site.job.cursor, dict(bucket.objects)
    await site.write(site.source, {"a": b"later", "new": b"later"})
    await site.run()
    site.meta.rows = rows
    bucket.objects.clear()
    bucket.objects.update(objects)
    site.start_job(*((7,) if from_backup else (1, cursor)))
    await site.run()
    assert await site.differences() == {"a": "overwritten_there", "new": "created_there"}
    await site.bring_back()
    assert (await resume(site), await held(site.source)) == (False, OURS | {"a": b"later", "new": b"later"})


async def test_copy_of_an_object_that_a_restore_lacks_is_not_deleted() -> None:
    site = await start_in_sync()
    await site.delete(site.source, "b")
    site.start_job(7)
    await site.run()
    assert (site.is_paused, await held(site.target)) == (True, OURS)


async def test_second_mirror_of_the_same_buckets_is_not_taken_for_a_restored_one() -> None:
    site = await start_in_sync()
    await site.delete(site.source, "b")
    site.meta.live = [1, 2]
    site.start_job(2)
    await site.run()
    assert (site.is_paused, set(await held(site.target))) == (False, {"a", "c"})


@pytest.mark.parametrize("skew_seconds", [-840, 840])
@pytest.mark.parametrize("others_wrote", [False, True])
async def test_mirror_from_release_1_4_pauses_only_for_foreign_writes(skew_seconds, others_wrote) -> None:
    site = await start(skew_seconds=skew_seconds)
    upgraded, site.kind = site.kind, MirrorKind(site.sides)  # sets no marks and keeps no records
    await site.run()
    await site.write(site.source, {"a": b"next"})
    await site.delete(site.source, "b")
    await site.write(site.target, {"c": b"them"} if others_wrote else {})
    site.kind = upgraded
    assert await resume(site) is others_wrote
    assert await held(site.target) == (OURS | {"c": b"them"} if others_wrote else {"a": b"next", "c": b"ours"})


@proves("MirrorTargetChanged")
async def test_alert_fires_until_the_foreign_writes_are_brought_back(alerts) -> None:  # noqa: F811
    site = await start_in_sync()
    alerts.report(lambda: mirror_gauges([site.status()]))
    await alerts.is_quiet("MirrorTargetChanged")
    await site.write(site.target, {"a": b"them"})
    await resume(site)
    assert (await alerts.fires("MirrorTargetChanged")).labels == (("job_id", "j1"),)
    await site.bring_back()
    await resume(site)
    await alerts.resolves("MirrorTargetChanged")


@proves("MirrorIncomplete")
async def test_mirror_is_incomplete_until_an_unreadable_object_is_copied(alerts, monkeypatch) -> None:  # noqa: F811
    site = await start_in_sync()
    alerts.report(lambda: mirror_gauges([site.status()]))
    await alerts.is_quiet("MirrorIncomplete")
    await site.write(site.source, {"a": b"lost", "z": b"fine"})
    read, during_pass = site.source.open, []

    async def open_unless_lost(key, **more):
        if key != "a":
            return await read(key, **more)
        running = replace(decode_status(site.job.cursor), next_ms=0)
        during_pass.append(replace(site.status(), following=replace(running, tally=running.tally.start_next_sweep())))
        raise Unavailable("blocks.unreadable", "no device responds")

    with monkeypatch.context() as patch:
        patch.setattr(site.source, "open", open_unless_lost)
        await site.run()
        status = site.status()
        assert (status.health, status.checked_ms) == ("incomplete", status.following.began_ms)
        await site.run()
    assert (during_pass[-1].health, during_pass[-1].checked_ms) == ("incomplete", status.checked_ms)
    assert (await held(site.target), await site.differences()) == (OURS | {"z": b"fine"}, {"a": "differs"})
    await alerts.fires("MirrorIncomplete")
    await site.run()
    assert (site.status().health, (await held(site.target))["a"]) == ("in sync", b"lost")
    await alerts.resolves("MirrorIncomplete")
