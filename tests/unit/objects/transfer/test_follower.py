"""An outward mirror follows the change feed, sends nothing while idle, and never understates its lag."""

from dataclasses import replace
from functools import partial
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Conflict, PermissionDenied
from dwd.features.alerting.signals.watch import mirror_gauges
from dwd.objects.transfer.import_job import ImportKind
from dwd.objects.values import ObjectHeaders
from tests.support.fakes.mirror_site import PAIR, MirrorSite, list_all
from tests.support.fakes.proofs import proves
from tests.support.fakes.solo_job import carry_out
from tests.support.fakes.two_sides import held
from tests.support.features.alerts import alerts  # noqa: F401

OURS = {"a": b"ours", "b": b"ours"}
WEEK = 7 * 86_400
rest = AsyncMock()


async def start(**options) -> MirrorSite:
    site = MirrorSite(**{"delete": "yes", "every": str(WEEK), **options})
    await site.sides.open()
    await site.write(site.source, OURS)
    await site.follow()
    return site


def count_calls(monkeypatch, bucket) -> list[str]:
    calls = []

    def call(name, method, *arguments, **more):
        calls.append(name)
        return method(*arguments, **more)

    for name in ("pages", "find", "put", "delete", "set_tags", "mark_time"):
        monkeypatch.setattr(bucket, name, partial(call, name, getattr(bucket, name)))
    return calls


def read_lag(site: MirrorSite) -> float:
    return site.status().following.lag_seconds(site.clock.unix_ms())


async def test_changes_arrive_without_a_listing_and_an_idle_mirror_sends_nothing(monkeypatch) -> None:
    site = await start()
    calls = count_calls(monkeypatch, site.target)
    await site.follow(*[rest] * 10, seconds=3_600)
    assert (calls, read_lag(site)) == ([], 0)
    await site.follow(
        lambda: site.write(site.source, {"a": b"next", "c": b"new"}), lambda: site.delete(site.source, "b")
    )
    assert sorted(calls) == ["delete", *["find"] * (3 + 2), "put", "put"]  # one for each key, and one for each batch
    assert await held(site.target) == {"a": b"next", "c": b"new"}


@pytest.mark.parametrize("outward", ["yes", "no"])
async def test_changed_tags_and_headers_arrive(outward) -> None:
    site = await start(outward=outward)
    html = ObjectHeaders(content_type="text/html")
    await site.source.set_tags("a", {"audience": "board"})
    await site.write(site.source, {"b": b"ours"}, headers=html)
    assert await site.differences() == {"a": "differs", "b": "differs"}
    await site.follow(rest, seconds=WEEK)
    assert (await site.target.find("a")).headers.tags == {"audience": "board"}
    assert (await site.target.find("b")).headers.content_type == "text/html"
    assert await site.differences() == {}


async def test_import_carries_later_changes_to_tags_and_headers() -> None:
    site = await start(outward="no")
    kind = ImportKind(site.sides)
    await site.source.set_tags("a", {"audience": "board"})
    await site.write(site.source, {"b": b"ours"}, headers=ObjectHeaders(user={"owner": "ann"}))
    assert [entry.reason for entry in await list_all(kind, PAIR)] == ["it has other tags", "it has other headers"]
    await carry_out(kind, PAIR)
    assert await list_all(kind, PAIR) == []


async def test_import_encrypts_what_the_source_encrypts(monkeypatch) -> None:
    site = MirrorSite(outward="no")
    await site.sides.open()
    await site.write(site.source, OURS)
    read = site.source.open

    async def open_encrypted(key, **more):
        reader = await read(key, **more)
        reader.info = replace(reader.info, is_encrypted=key == "a")
        return reader

    monkeypatch.setattr(site.source, "open", open_encrypted)
    await carry_out(ImportKind(site.sides), PAIR)
    assert [(await site.target.find(key)).is_encrypted for key in "ab"] == [True, False]


async def test_checks_look_at_each_copy_only_once_when_etags_are_no_digests(monkeypatch) -> None:
    site = MirrorSite(every="10")
    await site.sides.open()
    site.target.opaque = True
    await site.write(site.source, OURS)
    await site.run(rest)
    calls = count_calls(monkeypatch, site.target)
    await site.run(rest, rest)
    assert set(calls) == {"pages", "mark_time", "find"}
    assert calls.count("find") == calls.count("mark_time")  # only the witness


@pytest.mark.parametrize("room", [1_000, 0])
async def test_failed_key_blocks_no_other_counts_toward_the_lag_and_outlasts_a_restart(monkeypatch, room) -> None:
    monkeypatch.setattr("dwd.objects.transfer.core.backlog.LISTED_BYTES_MAX", room)
    site = await start()
    await site.source.set_tags("a", {"team": "red"})
    await site.write(site.source, {"z": b"fine"})
    put = site.target.put

    async def refuse_one(key, *arguments, **more):
        if key == "a":
            raise PermissionDenied("remote.denied", "no")
        return await put(key, *arguments, **more)

    with monkeypatch.context() as patch:
        patch.setattr(site.target, "put", refuse_one)
        await site.follow(rest, seconds=100)
        assert (site.status().health, (await held(site.target))["z"]) == ("incomplete", b"fine")
        assert read_lag(site) >= 100
    await site.follow(rest, rest, seconds=3_600)
    assert (site.status().health, read_lag(site)) == ("in sync", 0)
    assert (await site.target.find("a")).headers.tags == {"team": "red"}


@pytest.mark.parametrize("fault", ["expired", "rewound"])
async def test_check_finds_what_the_feed_has_lost(fault) -> None:
    site = await start()
    await site.delete(site.source, "b")
    await site.source.set_tags("a", {"team": "red"})
    await site.sides.feed.find_end()
    if fault == "expired":
        site.sides.feed.expired = len(site.sides.feed.log)
    else:
        del site.sides.feed.log[1:]
    await site.follow(rest)
    assert (site.status().health, await site.differences()) == ("in sync", {})


async def test_target_without_tags_gets_the_contents_and_is_complete_only_with_the_option() -> None:
    for no_tags, health in (("no", "incomplete"), ("yes", "in sync")):
        site = await start(no_tags=no_tags)
        site.target.keeps_tags = AsyncMock(return_value=False)
        await site.write(site.source, {"c": b"new"}, headers=ObjectHeaders(tags={"team": "red"}))
        await site.follow()
        assert (site.status().health, (await held(site.target))["c"]) == (health, b"new")
    site.meta.active_version = 22
    with pytest.raises(Conflict, match="without tags"):
        await site.kind.plan(site.arguments, force=False)


async def test_plan_shows_the_units_of_the_bill() -> None:
    site = await start()
    _, first, month = (await site.kind.plan(site.arguments, force=False)).estimates
    assert "about 6 write or list requests and 0 read requests, with 8 B sent and 0 B fetched" in first
    assert "for each month, about 20 write or list requests" in month


@proves("MirrorLagging")
async def test_alert_fires_while_nobody_runs_the_mirror(alerts) -> None:  # noqa: F811
    site = await start()
    alerts.report(lambda: mirror_gauges([site.status()], site.clock.unix_ms()))
    await alerts.is_quiet("MirrorLagging")
    site.advance(1_000)
    await alerts.fires("MirrorLagging")
    await site.follow()
    await alerts.resolves("MirrorLagging")


async def test_change_overtakes_a_slow_check_after_a_few_copies(monkeypatch) -> None:
    monkeypatch.setattr("dwd.objects.transfer.mirror_sweep.BUSY_KEYS_MIN", 2)
    monkeypatch.setattr("dwd.objects.transfer.mirror_sweep.PAGE_SECONDS", 0.0)
    site = MirrorSite(delete="yes")
    await site.sides.open()
    await site.write(site.target, dict.fromkeys("vwxyz", b"extra"))
    await site.write(site.source, dict.fromkeys("bcdefgh", b"old"))
    sent, put = [], site.target.put

    async def note_put(key, *arguments, **more):
        sent.append(key)
        if key == "b":
            await site.write(site.source, {"a": b"new"})
        return await put(key, *arguments, **more)

    monkeypatch.setattr(site.target, "put", note_put)
    await site.follow()
    assert (sent.index("a"), sorted(sent)) == (2, list("abcdefgh"))
    assert (site.status().health, await held(site.target)) == ("in sync", await held(site.source))
