"""A mirror holds a key back instead of destroying what others wrote to its target, and only then."""

from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import InvalidArgument, PermissionDenied, Unavailable
from dwd.features.alerting.signals.watch import mirror_gauges
from dwd.objects.transfer.core.comparison import build_copy_headers
from dwd.objects.transfer.core.progress import MirrorStatus, encode_status
from dwd.objects.transfer.import_job import ImportKind
from dwd.objects.transfer.mirrors import format_start_command, list_restored_mirrors
from tests.support.fakes.mirror_site import PAIR, MirrorSite
from tests.support.fakes.proofs import proves
from tests.support.fakes.solo_job import carry_out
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
    """Returns whether the mirror holds keys back when a node takes it up again."""
    site.restart()
    await site.run()
    return is_holding(site)


def is_holding(site: MirrorSite) -> bool:
    return site.status().health == "foreign writes"


@pytest.mark.parametrize("skew_seconds", [-840, 0, 840])
async def test_mirror_holds_back_and_names_what_others_changed_during_an_outage(skew_seconds) -> None:
    site = await start_in_sync(skew_seconds=skew_seconds)
    await site.write(site.source, {"c": b"late", "pending": b"late"})
    await site.write(site.target, {"a": b"them", "c": b"them", "new": b"them"})
    await site.delete(site.target, "b")
    for _ in range(2):
        assert await resume(site)
        assert await held(site.target) == {"a": b"them", "c": b"them", "new": b"them", "pending": b"late"}
    assert await site.differences() == {
        "a": "overwritten_there",
        "b": "deleted_there",
        "c": "changed_both",
        "new": "created_there",
    }
    assert site.status().health == "foreign writes"
    advice = site.status().describe_foreign_writes()
    assert "others changed 4 objects in the target, such as 'a', 'c', 'new'" in advice
    assert "`dwctl bucket resolve j1 --keep target`" in advice


@pytest.mark.parametrize("key", ["a", "new"])
async def test_one_write_is_held_back(key) -> None:
    site = await start_in_sync()
    await site.write(site.target, {key: b"them"})
    assert (await resume(site), await held(site.target)) == (True, OURS | {key: b"them"})


async def test_target_that_lost_its_copies_during_an_outage_is_filled_again() -> None:
    site = await start_in_sync()
    await site.delete(site.target, *OURS)
    site.advance()
    assert (await resume(site), await held(site.target)) == (False, OURS)


async def test_object_that_enters_the_source_with_an_old_time_is_not_held_back() -> None:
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


async def test_foreign_writes_are_not_imported_without_a_mirror() -> None:
    site = await start()
    with pytest.raises(InvalidArgument, match="there is no mirror"):
        await site.bring_back()


async def test_new_mirror_overwrites_on_purpose_after_the_old_one_is_cancelled() -> None:
    site = await start_in_sync()
    await site.write(site.target, {"a": b"them", "new": b"them"})
    assert await resume(site)
    await site.kind.cancelled(site.job)
    assert site.meta.rows == {}
    site.start_job(2)
    await site.run()
    assert (is_holding(site), await held(site.target)) == (False, OURS)


async def test_objects_that_others_made_from_copies_are_foreign() -> None:
    site = await start_in_sync()
    inherited = (await site.target.find("a")).headers
    await site.write(site.target, {"a": b"edit", "renamed": b"ours"}, headers=inherited)
    assert await resume(site)
    assert await site.differences() == {"a": "overwritten_there", "renamed": "created_there"}


@pytest.mark.parametrize("in_parts", [False, True])
async def test_own_write_without_acknowledgement_is_not_held_back(monkeypatch, in_parts) -> None:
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


async def test_earlier_contents_of_the_target_are_not_held_back() -> None:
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
    assert await site.differences() == {"new": "created_there"}


@pytest.mark.parametrize("outward", ["yes", "no"])
async def test_writes_to_the_target_of_a_running_mirror_are_kept_and_block_no_other_key(outward) -> None:
    site = await start(outward=outward)

    async def write_to_both():
        await site.write(site.target, {"a": b"them", "new": b"them"})
        await site.write(site.source, {"a": b"next", "b": b"next"})
        await site.delete(site.source, "c")

    await site.run(write_to_both)
    assert await held(site.target) == {"a": b"them", "b": b"next", "new": b"them"}
    assert await site.differences() == {"a": "changed_both", "new": "created_there"}
    assert (is_holding(site), site.status().findings.foreign) == (True, 2)


@pytest.mark.parametrize("outward", ["yes", "no"])
async def test_write_between_the_start_and_the_first_pass_is_kept(outward) -> None:
    site = await start(outward=outward)
    await site.kind.queued(site.job.id, site.arguments)
    await site.write(site.target, {"a": b"them"})
    await site.run()
    assert (is_holding(site), await held(site.target)) == (True, OURS | {"a": b"them"})


async def test_new_key_is_left_alone_until_the_source_gets_the_same_key() -> None:
    site = await start_in_sync(delete="no")
    await site.write(site.target, {"invoice-7": b"them"})
    assert not await resume(site)
    await site.run(lambda: site.write(site.source, {"invoice-7": b"ours"}))
    assert (is_holding(site), (await held(site.target))["invoice-7"]) == (True, b"them")


async def test_more_foreign_writes_than_fit_into_the_record_are_counted_and_released(monkeypatch) -> None:
    monkeypatch.setattr("dwd.objects.transfer.core.backlog.LISTED_BYTES_MAX", 100)
    site, theirs = await start_in_sync(every="600"), {f"k{number}": b"them" for number in range(9)}
    await site.write(site.target, theirs)
    assert (await resume(site), site.status().findings.foreign, len(site.status().findings.pending)) == (True, 9, 2)
    await site.follow(site.bring_back, AsyncMock(), AsyncMock())
    assert (site.status().health, await held(site.source)) == ("in sync", OURS | theirs)


async def test_target_object_that_cannot_be_looked_up_is_not_overwritten(monkeypatch) -> None:
    site = await start_in_sync()
    await site.write(site.target, {"a": b"them"})

    async def deny(_key):
        raise PermissionDenied("remote.denied", "no")

    monkeypatch.setattr(site.target, "find", deny)
    await resume(site)
    monkeypatch.undo()
    assert (site.status().health, (await held(site.target))["a"]) == ("incomplete", b"them")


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


async def test_writes_stay_protected_when_one_of_two_equal_mirrors_is_cancelled() -> None:
    site = await start_in_sync()
    first = site.job
    site.start_job(2)
    site.meta.live.append(first)
    await site.run()
    await site.write(site.target, {"a": b"them"})
    await site.kind.cancelled(site.job)
    site.start_job(1, first.cursor)
    assert await resume(site)


async def test_restored_mirror_is_listed_with_the_command_that_starts_it() -> None:
    site = await start_in_sync()
    assert list(list_restored_mirrors(site.meta)) == []
    site.meta.live = []
    commands = list(map(format_start_command, list_restored_mirrors(site.meta)))
    assert commands == ["dwctl bucket mirror dst s3://src/ --remote aws --every 10s --delete"]


@pytest.mark.parametrize("job", [1, 7])
async def test_copy_of_an_object_that_a_restore_lacks_is_not_deleted(job) -> None:
    site = await start_in_sync()
    await site.delete(site.source, "b")
    del site.meta.rows["mirror.findings/j1"]
    site.start_job(job)  # a restored cluster numbers its jobs anew
    await site.run()
    assert (is_holding(site), await held(site.target)) == (True, OURS)


async def test_second_mirror_of_the_same_buckets_is_not_taken_for_a_restored_one() -> None:
    site = await start_in_sync()
    await site.delete(site.source, "b")
    first = site.job
    site.start_job(2)
    site.meta.live.append(first)
    await site.run()
    assert (is_holding(site), set(await held(site.target))) == (False, {"a", "c"})


@pytest.mark.parametrize("skew_seconds", [-840, 840])
@pytest.mark.parametrize("others_wrote", [False, True])
async def test_inward_mirror_of_release_1_5_holds_back_only_foreign_writes(skew_seconds, others_wrote) -> None:
    site = await start(skew_seconds=skew_seconds, outward="no")
    await carry_out(ImportKind(site.sides), PAIR)  # its copies have no mark either
    now_ms = site.clock.unix_ms()
    site.start_job(1, encode_status(MirrorStatus(began_ms=now_ms, in_step_ms=now_ms, next_ms=now_ms + 1)))
    await site.write(site.source, {"a": b"next"})
    await site.delete(site.source, "b")
    await site.write(site.target, {"c": b"them"} if others_wrote else {})
    assert await resume(site) is others_wrote
    assert await held(site.target) == {"a": b"next", "c": b"them" if others_wrote else b"ours"}


@proves("MirrorTargetChanged")
async def test_alert_fires_until_the_foreign_writes_are_brought_back(alerts) -> None:  # noqa: F811
    site = await start_in_sync()
    alerts.report(lambda: mirror_gauges([site.status()], site.clock.unix_ms()))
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
    alerts.report(lambda: mirror_gauges([site.status()], site.clock.unix_ms()))
    await alerts.is_quiet("MirrorIncomplete")
    await site.write(site.source, {"a": b"lost", "z": b"fine"})
    read = site.source.open

    async def open_unless_lost(key, **more):
        if key != "a":
            return await read(key, **more)
        raise Unavailable("blocks.unreadable", "no device responds")

    with monkeypatch.context() as patch:
        patch.setattr(site.source, "open", open_unless_lost)
        for _ in range(2):
            await site.run()
            assert (site.status().health, site.status().troubles) == ("incomplete", 1)
    assert (await held(site.target), await site.differences()) == (OURS | {"z": b"fine"}, {"a": "differs"})
    await alerts.fires("MirrorIncomplete")
    await site.run()
    assert (site.status().health, (await held(site.target))["a"]) == ("in sync", b"lost")
    await alerts.resolves("MirrorIncomplete")
