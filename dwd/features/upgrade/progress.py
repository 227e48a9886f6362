"""Reports the status of the latest upgrade.

It reads this node's replica of the control Raft group, so it needs no quorum and makes no remote call.
"""

from collections.abc import Iterable
from typing import Any

from dwd.base.clock import Clock
from dwd.base.ids import CONTROL_GROUP
from dwd.base.releases import THIS, THIS_SERIES, Release, series_for_active_version
from dwd.features.alerting.signals import gauges
from dwd.features.context import FeatureContext
from dwd.features.upgrade.core.status import UpgradeStatus, Waits, find_upgrade_job, upgrade_status
from dwd.features.upgrade.store import UpgradeStore
from dwd.meta.client import MetaClient


def upgrade_progress(meta: MetaClient, clock: Clock, releases: Iterable[str] = ()) -> UpgradeStatus:
    """Returns the upgrade status. `releases` are the nodes' reported releases, if known.

    Raises Unavailable without a local replica of the control group.
    """
    running = {Release.parse(release) for release in releases if release}
    if not running and {row.version_newest for row in meta.view.topology().nodes} == {THIS_SERIES.version}:
        running = {THIS}
    newest = next(reversed(UpgradeStore(meta, clock).read_cached_history(meta.view)), None)
    return upgrade_status(
        newest, find_upgrade_job(meta.view.live_jobs()), running, series_for_active_version(meta.version(CONTROL_GROUP))
    )


async def add_status(context: FeatureContext, reply: Any) -> None:
    upgrade = upgrade_progress(context.meta, context.clock, (node.version for node in reply.nodes))
    reply.upgrade = "" if upgrade.waits is Waits.NOTHING else upgrade.summary


def collect_upgrade_gauges(context: FeatureContext) -> gauges.Values:
    status, now_ms = upgrade_progress(context.meta, context.clock), context.clock.unix_ms()
    yield gauges.UPGRADE_HALTED, status.waits is Waits.OPERATOR, {}
    yield gauges.UPGRADE_UNFINALIZED, max(0, now_ms - (status.since_unix_ms or now_ms)) / 1000, {}
