"""The supervisor, with real child processes that follow a script."""

import asyncio
import fcntl
import os
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import NoSpace, NotFound, SafetyRefused
from dwd.base.releases import Release
from dwd.features.upgrade.slots.core import activation as stint
from dwd.features.upgrade.slots.core.activation import ActivationRecord, ActivationStatus
from dwd.features.upgrade.slots.link import ActiveLink
from dwd.features.upgrade.slots.release_directory import hold_flock
from dwd.features.upgrade.slots.supervisor import Supervisor, Timeouts
from dwd.runtime.clock import SystemClock
from tests.support.fakes.waiting import until
from tests.unit.features.upgrade.slots.conftest import NEW, NEXT, OLD, Machine

LONG = 600.0
PATIENT = Timeouts(ready_seconds=LONG, probation_seconds=LONG, stop_seconds=LONG)


class LeapingClock(SystemClock):
    leapt = 0.0

    def monotonic(self) -> float:
        return super().monotonic() + self.leapt


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stint, "PAUSE_SECONDS_FIRST", 0.001)


@asynccontextmanager
async def supervising(machine: Machine, patience: Timeouts = PATIENT) -> AsyncIterator[Supervisor]:
    if machine.link.read() is None:
        machine.link.write(ActivationRecord(release=str(OLD)))
    supervisor = Supervisor(
        machine.release_dir,
        machine.link,
        recorded(machine),
        arguments=lambda _: ["--standby"],
        patience=patience,
        clock=LeapingClock(),
        tell=lambda _: None,
    )
    async with asyncio.TaskGroup() as tasks:
        running = tasks.create_task(supervisor.run())
        yield supervisor
        running.cancel()


def recorded(machine: Machine) -> ActivationRecord:
    found = machine.link.read()
    assert found is not None
    return found


async def serves(supervisor: Supervisor, release: Release, *, crashes: int = 0) -> None:
    def holds() -> bool:
        found = supervisor.look()
        return (found.active, found.ready, found.crashes) == (release, True, crashes)

    await until(holds, f"{release} to serve after {crashes} crashes")


async def leap(supervisor: Supervisor, seconds: float) -> None:
    """Moves the clock on, and returns once the supervisor has looked at it."""
    assert isinstance(supervisor._clock, LeapingClock)
    supervisor._clock.leapt += seconds
    supervisor._news.set()
    await until(lambda: not supervisor._news.is_set())


def disk_full(*_: object) -> None:
    raise NoSpace("storage.no_space", "no space left")


async def test_new_release_loads_before_the_old_one_stops_and_goes_only_afterwards(machine: Machine) -> None:
    async with supervising(machine) as supervisor:
        await serves(supervisor, OLD)
        supervisor.switch(NEW)
        assert (machine.identity / "slot" / "active").resolve() == machine.release_dir.require_slot(NEW).path
        assert not supervisor.look().running
        await serves(supervisor, NEW)
        before = supervisor.look()
        supervisor.switch(NEW)
        assert supervisor.look() == before
        assert before.switched_unix_ms
    assert machine.steps()[2:] == ["1.1.0 loaded", "1.0.0 stopped", "1.1.0 went", "1.1.0 stopped"]


async def test_old_daemon_is_never_stopped_when_the_new_release_cannot_load(machine: Machine) -> None:
    machine.behave(NEW, "broken")
    async with supervising(machine) as supervisor:
        await serves(supervisor, OLD)
        supervisor.switch(NEW)
        await serves(supervisor, OLD)
        assert supervisor.look().went_back == "1.1.0 failed to load: exit code 2"
        assert machine.steps() == ["1.0.0 loaded", "1.0.0 went"]
        await until(lambda: recorded(machine).standing is ActivationStatus.SETTLED)
    assert recorded(machine).release == "1.0.0"


async def test_release_is_given_up_when_it_hangs_while_loading(machine: Machine) -> None:
    machine.behave(NEW, "loading")
    async with supervising(machine) as supervisor:
        await serves(supervisor, OLD)
        supervisor._patience = replace(PATIENT, ready_seconds=0.05)
        supervisor.switch(NEW)
        await serves(supervisor, OLD)
        assert "no response within" in supervisor.look().went_back


async def test_order_is_dropped_without_a_stop_when_it_is_taken_back_during_the_load(machine: Machine) -> None:
    machine.behave(NEW, "loading")
    async with supervising(machine) as supervisor:
        await serves(supervisor, OLD)
        supervisor.switch(NEW)
        await until(lambda: not supervisor._news.is_set())
        supervisor.switch(OLD)
        machine.behave(NEW, "well")
        await until(lambda: recorded(machine).was_ready)
        assert machine.steps() == ["1.0.0 loaded", "1.0.0 went", "1.1.0 loaded"]


async def test_node_goes_back_when_the_new_release_crashes_three_times(machine: Machine) -> None:
    machine.behave(NEW, "crashing")
    async with supervising(machine) as supervisor:
        await serves(supervisor, OLD)
        supervisor.switch(NEW)
        await serves(supervisor, OLD, crashes=3)
        assert supervisor.look().went_back == "1.1.0 crashed 3 times, most recently with exit code 1"
        machine.behave(NEW, "well")
        supervisor.switch(NEW)
        await serves(supervisor, NEW)
        assert not supervisor.look().went_back


@pytest.mark.parametrize("behaviour", ["unready", "impersonated"])
async def test_node_goes_back_when_the_new_daemon_itself_never_says_ready(machine: Machine, behaviour: str) -> None:
    machine.behave(NEW, behaviour)
    machine.link.write(stint.record_activation(ActivationRecord(release=str(OLD)), str(NEW), 1))
    async with supervising(machine) as supervisor:
        await until(lambda: f"1.1.0 {'went' if behaviour == 'unready' else behaviour}" in machine.steps())
        await leap(supervisor, LONG)
        await serves(supervisor, OLD)
        assert supervisor.look().went_back == "1.1.0 was not ready within 600 s"


async def test_release_on_probation_may_wait_for_its_cluster_when_it_was_ready_before(machine: Machine) -> None:
    machine.link.write(stint.record_activation(ActivationRecord(release=str(OLD)), str(NEW), 1))
    async with supervising(machine):
        await until(lambda: recorded(machine).was_ready)
    machine.behave(NEW, "unready")
    async with supervising(machine) as supervisor:
        await until(lambda: supervisor.look().running)
        await leap(supervisor, LONG)
        assert supervisor.look().active == NEW


async def test_crashes_only_restart_a_release_when_its_probation_is_over(machine: Machine) -> None:
    machine.link.write(stint.record_activation(ActivationRecord(release=str(OLD)), str(NEW), 1))
    async with supervising(machine) as supervisor:
        await serves(supervisor, NEW)
        await leap(supervisor, LONG)
        for crashes in (1, 2, 3):
            os.kill(machine.pid(), signal.SIGKILL)
            await serves(supervisor, NEW, crashes=crashes)


async def test_probation_goes_on_when_the_supervisor_is_restarted(machine: Machine) -> None:
    machine.link.write(
        replace(stint.record_activation(ActivationRecord(release=str(OLD)), str(NEW), 1), strikes=1, crashes=1)
    )
    for expected, crashes in ((NEW, 2), (OLD, 3)):
        async with supervising(machine) as supervisor:
            await serves(supervisor, NEW, crashes=crashes - 1)
            os.kill(machine.pid(), signal.SIGKILL)
            await serves(supervisor, expected, crashes=crashes)


async def test_node_returns_to_the_new_release_when_the_old_one_refuses_the_data(machine: Machine) -> None:
    machine.behave(OLD, "crashing")
    machine.link.write(replace(stint.record_activation(ActivationRecord(release=str(OLD)), str(NEW), 1), strikes=2))
    async with supervising(machine) as supervisor:
        await serves(supervisor, NEW)
        os.kill(machine.pid(), signal.SIGKILL)
        await serves(supervisor, NEW, crashes=4)
        assert "; then 1.0.0 crashed 3 times" in supervisor.look().went_back


async def test_daemon_is_killed_when_it_does_not_stop_in_time(machine: Machine) -> None:
    machine.behave(OLD, "stubborn")
    async with supervising(machine, replace(PATIENT, stop_seconds=0.05)) as supervisor:
        await serves(supervisor, OLD)
        stubborn = machine.pid()
        supervisor.switch(NEW)
        await serves(supervisor, NEW)
        assert not Path(f"/proc/{stubborn}").exists()  # noqa: ASYNC240


async def test_daemon_is_restarted_only_when_it_stops_pinging(machine: Machine) -> None:
    async with supervising(machine, replace(PATIENT, watchdog_seconds=LONG)) as supervisor:
        await serves(supervisor, OLD)
        daemon, clock = supervisor._daemon, supervisor._clock
        assert daemon is not None
        for _ in range(2):
            await leap(supervisor, LONG * 0.6)
            await until(lambda: clock.monotonic() - daemon.heard_at < LONG / 2, "a ping")
        assert supervisor.look().crashes == 0
        os.kill(machine.pid(), signal.SIGSTOP)
        while not supervisor.look().crashes:
            await leap(supervisor, LONG)
        await serves(supervisor, OLD, crashes=1)


async def test_order_changes_nothing_when_it_cannot_be_kept(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    async with supervising(machine) as supervisor:
        await serves(supervisor, OLD)
        with pytest.raises(NotFound, match=r"2\.0\.0 is not installed"):
            supervisor.switch(NEXT)
        monkeypatch.setattr(ActiveLink, "write", disk_full)
        with pytest.raises(NoSpace):
            supervisor.switch(NEW)
        assert supervisor.look().active == OLD


async def test_node_goes_back_although_its_disk_is_full(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    machine.behave(NEW, "crashing")
    machine.link.write(replace(stint.record_activation(ActivationRecord(release=str(OLD)), str(NEW), 1), strikes=2))
    monkeypatch.setattr(ActiveLink, "write", disk_full)
    async with supervising(machine) as supervisor:
        await serves(supervisor, OLD, crashes=1)
        monkeypatch.undo()
        supervisor.switch(OLD)
        assert recorded(machine).release == "1.0.0"


async def test_slot_cannot_be_removed_while_its_daemon_runs(machine: Machine) -> None:
    async with supervising(machine) as supervisor:
        await serves(supervisor, OLD)
        with pytest.raises(SafetyRefused, match="a process is running from"):
            machine.release_dir.remove(OLD)
    machine.release_dir.remove(OLD)


async def test_daemon_starts_although_a_stranger_has_locked_its_slot(machine: Machine) -> None:
    with hold_flock(machine.release_dir.require_slot(OLD).path, fcntl.LOCK_EX):
        async with supervising(machine) as supervisor:
            await until(lambda: supervisor.look().ready or supervisor.look().crashes > 0)
            assert supervisor.look().ready


async def test_release_that_never_ran_is_not_the_way_back(machine: Machine) -> None:
    machine.add(NEXT)
    machine.behave(NEXT, "broken")
    async with supervising(machine) as supervisor:
        await serves(supervisor, OLD)
        supervisor.switch(NEW)
        supervisor.switch(NEXT)
        await until(lambda: bool(supervisor.look().went_back))
        assert supervisor.look().active == OLD


def test_pauses_between_starts_double_up_to_a_minute() -> None:
    assert [stint.next_restart_delay(seconds) for seconds in (0, 1, 40)] == [stint.PAUSE_SECONDS_FIRST, 2, 60]
