"""Tells how upgrades stand. It is wanted most when things are broken, so it does without a leader of control."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TypeVar

from dwd.api.admin.events.reader import LEADER_SECONDS
from dwd.api.admin.rpc.jobs import job_info
from dwd.api.admin.rpc.status import cluster_status
from dwd.base.errors import Busy, DeadlineExceeded, NotFound, Unavailable
from dwd.base.ids import CONTROL_GROUP, JobId, job_name
from dwd.base.releases import Release, series_at
from dwd.base.units import natural
from dwd.features.context import FeatureContext
from dwd.features.upgrade.core.status import Waits, describe_rollback, job_of
from dwd.features.upgrade.core.status import upgrade_status as status_of
from dwd.features.upgrade.core.values import NodeUpgrade, Upgrade
from dwd.features.upgrade.offline.catalogue import OFFLINE
from dwd.features.upgrade.store import UpgradeStore
from dwd.meta.core.migrations.catalogue import MIGRATIONS
from dwd.pb.admin.v1 import upgrades_pb2 as pb

A = TypeVar("A")


async def upgrade_status(context: FeatureContext, number: int) -> pb.UpgradeStatus:
    """Raises NotFound. The summary is always of the cluster as it is now, whichever upgrade is shown."""
    store, view = UpgradeStore(context.meta, context.clock), context.meta.view
    nodes = sorted((await cluster_status(context)).nodes, key=lambda one: natural(one.name))
    every, stale = await history(context)
    newest = every[-1] if every else None
    shown = next((one for one in every if one.number == number), None) if number else newest
    if number and shown is None:
        raise NotFound("upgrade.not_found", f"there is no upgrade {number}", hint="see `dwctl upgrade history`")
    job, active = job_of(view.live_jobs()), context.meta.version(CONTROL_GROUP)
    finalized = series_at(active)
    found = status_of(newest, job, {Release.parse(one.version) for one in nodes if one.version}, finalized)
    reply = pb.UpgradeStatus(
        summary=found.summary,
        needs_operator=found.waits is Waits.OPERATOR,
        next=found.next,
        finalized=finalized.name,
        job=job_info(context, job) if job else None,
        nodes=[pb.UpgradeNode(name=one.name, zone=one.zone, state=one.state, release=one.version) for one in nodes],
        stale=stale,
    )
    if shown is not None:
        known = partial(store.known_passages, view, shown.number)
        passages = known() if stale else (await _fresh_or(store.passages(shown.number), known))[0]
        reply.upgrade.CopyFrom(upgrade_info(shown))
        if shown is newest:
            reply.way_back = describe_rollback(
                shown, active, (*(one.description for one in MIGRATIONS), *OFFLINE.descriptions)
            )
        reply.passages.extend(map(_passage, passages))
    return reply


async def history(context: FeatureContext) -> tuple[list[Upgrade], bool]:
    """Returns the upgrades, the oldest first, and whether they may be stale."""
    store = UpgradeStore(context.meta, context.clock)
    return await _fresh_or(store.history(), partial(store.known, context.meta.view))


def upgrade_info(upgrade: Upgrade) -> pb.UpgradeInfo:
    return pb.UpgradeInfo(
        number=upgrade.number,
        source=upgrade.source,
        target=upgrade.order.target,
        phase=upgrade.phase,
        method=upgrade.order.method,
        canary=upgrade.canary,
        soaked=upgrade.soaked,
        reason=upgrade.reason,
        waived=upgrade.order.waived,
        job=job_name(JobId(upgrade.job)) if upgrade.job else "",
        by=upgrade.by,
        started_unix_ms=upgrade.started_unix_ms,
        phase_unix_ms=upgrade.phase_unix_ms,
        finalize_unix_ms=upgrade.finalize_unix_ms or 0,
    )


def _passage(passage: NodeUpgrade) -> pb.UpgradePassage:
    return pb.UpgradePassage(
        node_name=passage.node,
        release=passage.release,
        back=passage.back,
        stage=passage.stage,
        began_unix_ms=passage.began_unix_ms,
        seconds={stage: took / 1000 for stage, took in passage.took_ms.items()},
        reason=passage.reason,
    )


async def _fresh_or(fresh: Awaitable[A], known: Callable[[], A]) -> tuple[A, bool]:
    try:
        async with asyncio.timeout(LEADER_SECONDS):
            return await fresh, False
    except (TimeoutError, Unavailable, DeadlineExceeded, Busy):
        return known(), True
