"""Lets the object API read and write a key in a majority of regions, and serves such requests from other regions.

It also slows or rejects writes when the replication lag nears a bucket's recovery point objective (RPO).
"""

import asyncio
import math

from dwd.base.errors import Busy
from dwd.base.ids import stamp_ms
from dwd.base.regions import Federation, Region
from dwd.base.replication import Replication, RpoGuard
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.queries import KeyStateAnswer
from dwd.objects.context import Context
from dwd.regions.membership.ports import Links
from dwd.regions.replication.lag_watch import LagWatch
from dwd.regions.replication.messages import Acknowledgement
from dwd.regions.replication.object_replicator import LOCAL_SECONDS
from dwd.regions.replication.quorum import AskKeyState, AskToCarry, Quorum, read_key_state
from dwd.regions.replication.read_through_server import require_shared_bucket
from dwd.regions.replication.sender import Sender
from dwd.runtime.observability.metrics import Audience, counter

PAUSE_SECONDS_MAX = 1.0
"""How long a write is held up once the lag has reached the RPO."""

_GUARDED = counter(
    "dwd.geo.rpo.guarded",
    "Writes that the RPO guard throttled or rejected, by outcome",
    "{request}",
    labels=("outcome",),
    needed_by=Audience.ON_CALL,
)


class Levels:
    """Runs quorum requests, and slows or rejects writes when replication lags. It implements `OtherRegions`."""

    def __init__(self, *, context: Context, links: Links, sender: Sender, lag: LagWatch) -> None:
        self._context = context
        self._meta, self._clock = context.meta, context.clock
        self._links, self._sender, self._lag = links, sender, lag

    def serve(self) -> None:
        """Registers with the object API, and registers the handlers for other regions."""
        self._context.regions.port = self
        self._links.serve(AskKeyState, self._report_key_state)
        self._links.serve(AskToCarry, self._send_version)

    def majority(
        self, federation: Federation, row: BucketRow, settings: Replication, key: str, *, deadline: float
    ) -> Quorum:
        """Returns a `Quorum` that reads and writes the key in a majority of the bucket's regions."""
        return Quorum(
            context=self._context,
            links=self._links,
            replicator=self._sender.make_replicator,
            own=federation.own,
            peers=tuple(filter(settings.is_full_replica, federation.peers())),
            row=row,
            key=key,
            deadline=deadline,
        )

    async def guard(self, row: BucketRow, settings: Replication, *, deadline: float) -> None:
        """Delays a write as the lag nears the bucket's RPO. At the RPO, raises Busy if the bucket is set to refuse."""
        if settings.rpo_guard is RpoGuard.OFF or not settings.rpo_seconds:
            return
        seconds, reason = self._estimate_max_lag(row.name)
        if settings.rpo_guard is RpoGuard.REFUSE and seconds >= settings.rpo_seconds:
            _GUARDED.add(outcome="refused")
            raise Busy(
                "geo.rpo_exceeded",
                f"bucket {row.name} has an RPO of {settings.rpo_seconds} s, but {reason}",
                hint=f"try again later, or throttle writes instead: `dwctl geo bucket {row.name} --rpo-guard slow`",
            )
        if pause := compute_write_delay(seconds, settings.rpo_seconds):
            _GUARDED.add(outcome="slowed")
            await asyncio.sleep(min(pause, (deadline - self._clock.monotonic()) / 2))

    def _estimate_max_lag(self, bucket: str) -> tuple[float, str]:
        """Returns an upper bound on the bucket's lag in seconds, and a phrase that explains the figure.

        The bound is at least the age of the last scan, because writes since that scan may still be unreplicated.
        """
        scan_age, federation = self._lag.age_seconds, self._meta.view.federation()
        worst = min(self._lag.of_bucket(bucket), key=lambda backlog: backlog.oldest, default=None)
        if worst is not None and federation is not None:
            seconds = (self._clock.unix_ms() - stamp_ms(worst.oldest)) / 1000
            if seconds >= scan_age:
                return (
                    seconds,
                    f"region {federation.charter.region_by_number(worst.region).name} is {seconds:.0f} s behind",
                )
        return scan_age, "its lag is not known yet" if math.isinf(
            scan_age
        ) else f"its lag was last measured {scan_age:.0f} s ago"

    async def _report_key_state(self, asking: Region, request: AskKeyState) -> KeyStateAnswer:
        require_shared_bucket(self._meta.view, asking, request.query.bucket, request.query.identity)
        return await read_key_state(self._meta, request.query, deadline=self._clock.monotonic() + LOCAL_SECONDS)

    async def _send_version(self, asking: Region, request: AskToCarry) -> Acknowledgement:
        row = require_shared_bucket(self._meta.view, asking, request.bucket, request.identity)
        return await self._sender.make_replicator(asking, row).send_version(request.slot)


def compute_write_delay(lag_seconds: float, rpo_seconds: int) -> float:
    """Returns how long to delay a write.

    The delay is zero while the lag is below half the RPO, and grows linearly to PAUSE_SECONDS_MAX at the RPO.
    """
    return PAUSE_SECONDS_MAX * min(max(2 * lag_seconds / rpo_seconds - 1, 0.0), 1.0)
