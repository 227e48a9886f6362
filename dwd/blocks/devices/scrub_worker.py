"""Scrubs this node's devices on schedule, at the rate needed to finish each pass over a device in time.

Scrubbing shares the throttle of repair, which slows down when client latency rises (dwd.blocks.devices.pacing). A pass
that an operator requested runs as fast as that throttle allows. The operator can also ask for full speed, which
bypasses the throttle.
"""

from collections.abc import Callable, Collection
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.ids import DeviceId
from dwd.base.units import DAY_SECONDS
from dwd.blocks.devices.bad_fragments import BadFragments
from dwd.blocks.devices.core.scrub_schedule import Schedule, ScrubLimits, ScrubState, plan_schedule
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.scrubber import PIECE_BYTES, DeviceScrub
from dwd.blocks.devices.service import LocalFragments
from dwd.runtime.isolated_steps import IsolatedSteps
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress

CREDIT_SECONDS_MAX = 60.0
"""The most seconds of missed scrubbing that a delayed worker makes up for in one burst."""

_READ = metrics.counter(
    "dwd.blocks.scrubbed", "Bytes read and verified by scrubbing", "By", needed_by=Audience.PLANNERS
)


def compute_idle_sleep_seconds(period_days: float) -> float:
    """Returns how long the scrub worker sleeps between runs on an idle node.

    After a sleep, the worker catches up on at most CREDIT_SECONDS_MAX of missed reading. The sleep is shorter than
    that, so no pass ends late.
    """
    return min(CREDIT_SECONDS_MAX / 2, period_days * DAY_SECONDS / 1_000)


class ScrubWorker:
    """Runs the scrubs of all local devices. `period_days` and `limits` follow the cluster's settings."""

    name = "blocks.scrub"
    idle_seconds = 2.0

    def __init__(
        self,
        *,
        local: LocalFragments,
        findings: BadFragments,
        period_days: Callable[[], float],
        clock: Clock,
        tasks: Tasks | None = None,
        limits: Callable[[], ScrubLimits] = ScrubLimits,
    ) -> None:
        self._local, self._bad_fragments, self._clock = local, findings, clock
        self._period_days, self._limits = period_days, limits
        self._steps, self._orders = IsolatedSteps[Device](tasks), IsolatedSteps[Device](tasks)
        self._scrubs: dict[DeviceId, DeviceScrub] = {}
        self._credit: dict[DeviceId, tuple[float, float]] = {}
        """Each device's read allowance in bytes, and when it was computed."""

    @property
    def period_days(self) -> float:
        return self._period_days()

    @property
    def quiet_seconds(self) -> float:
        """How long this worker sleeps between runs on an idle node."""
        return compute_idle_sleep_seconds(self.period_days)

    async def work(self) -> Progress:
        """Advances the scrub of each serving device, if it is due."""
        devices = self._local.devices()
        self._scrubs = {device: scrub for device, scrub in self._scrubs.items() if scrub.device in devices}
        return await self._steps.run([device for device in devices if device.serves], self._scrub_if_due)

    def states(self) -> dict[DeviceId, tuple[ScrubState, float]]:
        """Returns each device's scrub state and recent rate in bytes per second."""
        return {device: (scrub.state, scrub.rate) for device, scrub in self._scrubs.items()}

    async def order(self, order: str, devices: Collection[DeviceId], *, full_speed: bool) -> None:
        """Starts a scrub pass on each local, serving device in `devices`.

        `order` names the requesting job. A device is skipped if that job has already started a pass on it.
        """

        async def begin(device: Device) -> None:
            scrub = await self._load_scrub(device)
            if order not in {scrub.state.current.order, scrub.state.last.order}:
                await scrub.begin(order=order, full_speed=full_speed)

        ordered = [device for device in self._local.devices() if device.id in devices and device.serves]
        _ = await self._orders.run(ordered, begin)

    async def drop_order(self, order: str) -> None:
        """Turns the running scrubs that the job `order` requested into ordinary ones, at the usual rate."""
        for scrub in self._scrubs.values():
            if scrub.state.current.order == order and scrub.state.current.running:
                scrub.detach_job()

    async def _load_scrub(self, device: Device) -> DeviceScrub:
        scrub = self._scrubs.get(device.id)
        if scrub is None or scrub.device is not device:
            scrub = self._scrubs[device.id] = DeviceScrub(device, self._bad_fragments, self._clock)
        await scrub.load()
        return scrub

    async def _scrub_if_due(self, device: Device) -> bool:
        """Scrubs the device's next few megabytes if they are due. Returns whether more is due immediately."""
        scrub, now_ms = await self._load_scrub(device), self._clock.unix_ms()
        schedule = self._update_schedule(scrub)
        is_requested = scrub.state.current.running and scrub.state.current.order
        if schedule.window.seconds_until_open(now_ms) and not is_requested:
            return False
        if not scrub.state.current.running:
            if not scrub.state.is_due(now_ms, schedule.period_days, holds=True):
                return False
            if not await scrub.device.volumes.run(scrub.device.volumes.index.has_fragments):
                return False
            await scrub.begin()
        current = scrub.state.current
        if not current.order and self._refill_credit(scrub) <= 0:
            return False
        if not current.full_speed:
            await self._local.pacing.get_pacer(scrub.device.id).admit_scrub(PIECE_BYTES)
        async with self._local.reserve_memory(scrub.device.id, PIECE_BYTES):
            size = await scrub.step()
        _READ.add(size)
        credit, updated_at = self._credit.get(scrub.device.id, (0.0, self._clock.monotonic()))
        self._credit[scrub.device.id] = credit - size, updated_at
        return scrub.state.current.running and (bool(current.order) or self._refill_credit(scrub) > 0)

    def _update_schedule(self, scrub: DeviceScrub) -> Schedule:
        current, now_ms = scrub.state.current, self._clock.unix_ms()
        is_rotating = scrub.device.is_rotating
        schedule = plan_schedule(current, now_ms, self.period_days, self._limits(), is_rotating=is_rotating)
        scrub.state = replace(scrub.state, schedule=schedule)
        return schedule

    def _refill_credit(self, scrub: DeviceScrub) -> float:
        """Refills and returns the scrub's read allowance in bytes, which is negative if the scrub has read ahead."""
        now = self._clock.monotonic()
        credit, updated_at = self._credit.get(scrub.device.id, (0.0, now))
        rate = self._update_schedule(scrub).rate
        credit = min(credit + rate * (now - updated_at), rate * CREDIT_SECONDS_MAX)
        self._credit[scrub.device.id] = credit, now
        return credit
