"""A runner that has lost its lease switches no node behind the back of the next one."""

import asyncio
from contextvars import Context
from typing import Any

import pytest

from dwd.base.releases import Release
from dwd.features.upgrade.core.values import ROLLBACK, Phase
from dwd.meta.core.control.rows import NodeRow
from tests.support.fakes.upgrade_site import OLD, Site
from tests.support.features.upgrades import is_at, virtually


@virtually
async def test_rollback_lasts_when_the_runner_stalls_before_a_switch(monkeypatch: pytest.MonkeyPatch) -> None:
    site, stalled = Site(), asyncio.Event()
    switch, job = site.switch, await site.start()

    async def stalling(*arguments: Any) -> None:
        site.cluster.pause(site.cluster.job(job).runner, 300)
        stalled.set()
        await asyncio.sleep(0)
        await switch(*arguments)

    monkeypatch.setattr(site, "switch", stalling)
    await stalled.wait()
    await site.run(ROLLBACK)
    await asyncio.sleep(400)
    is_at(site, OLD, Phase.ROLLED_BACK)


@virtually
async def test_rollback_lasts_when_a_switch_arrives_just_before_it_expires(monkeypatch: pytest.MonkeyPatch) -> None:
    site, sent = Site(), asyncio.Event()
    switch = site.switch

    async def arrive(node: NodeRow, release: Release) -> None:
        await asyncio.sleep(9.9)
        await switch(node, release)

    async def slow(node: NodeRow, release: Release, *_: object) -> None:
        monkeypatch.setattr(site, "switch", switch)
        sent.set()
        await asyncio.shield(site.cluster.loop.create_task(arrive(node, release), context=Context()))

    monkeypatch.setattr(site, "switch", slow)
    await site.start()
    await sent.wait()
    await site.run(ROLLBACK)
    await asyncio.sleep(60)
    is_at(site, OLD, Phase.ROLLED_BACK)
