"""The log of outages holds the time in which no node served, whatever the nodes and their clocks do."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.features.slo.core.outages import OUTAGES_MAX, OutageLog, extend_log, remove_served_time
from dwd.features.slo.core.spans import count_seconds, unite
from dwd.features.slo.core.uptime import SAMPLE_SECONDS, Moment, Uptime, add_sample

START, HOUR, YEAR = 1_700_000_000, 3_600, 365 * 86_400


class Machine:
    """A node that samples itself. Its history survives a stop, as in the file."""

    def __init__(self) -> None:
        self.now = Moment(unix_seconds=START, boot="first", boot_seconds=10_000)
        self.uptime = Uptime(last=self.now, is_serving=True)

    def freeze(self, seconds: int) -> None:
        self.step_clock(seconds)
        self.now = replace(self.now, boot_seconds=self.now.boot_seconds + seconds)

    def step_clock(self, seconds: int) -> None:
        self.now = replace(self.now, unix_seconds=self.now.unix_seconds + seconds)

    def run(self, seconds: int, *, is_serving: bool = True) -> None:
        self.uptime = add_sample(self.uptime, self.now, is_serving=is_serving)
        for _ in range(seconds // SAMPLE_SECONDS):
            self.freeze(SAMPLE_SECONDS)
            self.uptime = add_sample(self.uptime, self.now, is_serving=is_serving)

    def stop(self, seconds: int) -> None:
        self.uptime = replace(self.uptime, is_serving=False)
        self.freeze(seconds)

    def power_off(self, seconds: int) -> None:
        self.stop(seconds)
        self.now = replace(self.now, boot=f"after {self.now.boot}", boot_seconds=20)


NEW = OutageLog(since=START, until=START)


def record(log: OutageLog, leader: Machine, *others: Machine) -> OutageLog:
    log = extend_log(log, leader.uptime, is_alone=not others)
    for machine in (leader, *others):
        log = remove_served_time(log, machine.uptime.served)
    return log


def list_lengths(log: OutageLog) -> list[int]:
    return [outage.end - outage.start for outage in log.outages]


@pytest.mark.parametrize(("fault", "seconds"), [("stop", 90), ("power_off", 90), ("freeze", 88)])
def test_outage_of_a_single_node_is_recorded(fault, seconds) -> None:
    machine = Machine()
    machine.run(60)
    getattr(machine, fault)(90)
    machine.run(60)
    log = record(NEW, machine)
    assert (list_lengths(log), log.unknown) == ([seconds], ())


@given(
    st.lists(st.lists(st.sampled_from(["serves", "not ready", "off"]), min_size=3, max_size=3), max_size=12), st.data()
)
def test_downtime_is_the_time_in_which_no_node_served(steps, data) -> None:
    machines, log = [Machine() for _ in range(3)], NEW
    for states in [*steps, ["serves"] * 3]:
        for machine, state in zip(machines, states, strict=True):
            if state == "off":
                machine.stop(20)
            else:
                machine.run(20, is_serving=state == "serves")
        if running := [machine for machine, state in zip(machines, states, strict=True) if state != "off"]:
            log = record(log, data.draw(st.sampled_from(running)), *running)
    down = [(START + 20 * n, START + 20 * n + 20) for n, states in enumerate(steps) if "serves" not in states]
    assert unite((outage.start, outage.end) for outage in log.outages) == unite(down)


@pytest.mark.parametrize("is_stopped", [False, True])
def test_clock_that_jumps_forward_invents_no_downtime_and_is_noted(is_stopped) -> None:
    machine = Machine()
    machine.run(60)
    if is_stopped:
        machine.stop(30)
    machine.step_clock(HOUR)
    machine.run(60)
    log = record(NEW, machine)
    assert list_lengths(log) == ([30] if is_stopped else [])
    assert [(entry.end - entry.start, entry.why) for entry in log.unknown] == [
        (HOUR, "the clock jumped forward by 1 h")
    ]


@pytest.mark.parametrize("step", [HOUR, 50 * YEAR])
def test_clock_that_goes_back_and_returns_hides_no_downtime(step) -> None:
    machine = Machine()
    machine.stop(100)
    machine.run(60)
    log = record(NEW, machine)
    machine.step_clock(-step)
    machine.run(2)
    log = record(log, machine)
    assert "went back" in log.unknown[0].why
    machine.stop(40)
    machine.run(HOUR)
    log = record(log, machine)
    machine.step_clock(step)
    machine.run(10)
    assert list_lengths(record(log, machine)) == [100, 40]


def test_outage_is_cut_when_the_clock_was_ahead_after_a_reboot() -> None:
    machine = Machine()
    machine.run(60)
    machine.power_off(100)
    machine.step_clock(YEAR)
    machine.run(10)
    log = record(NEW, machine)
    machine.step_clock(-YEAR)
    machine.run(0)
    log = record(log, machine)
    assert (list_lengths(log), "went back" in log.unknown[0].why) == ([110], True)


@pytest.mark.parametrize("behind", [HOUR, 50 * YEAR])
def test_outage_counts_when_a_machine_without_a_battery_clock_learns_the_time(behind) -> None:
    machine = Machine()
    machine.run(60)
    machine.power_off(HOUR)
    machine.step_clock(-behind)
    machine.run(10)
    log = record(NEW, machine)
    machine.step_clock(behind)
    machine.run(10)
    assert sum(list_lengths(record(log, machine))) == pytest.approx(HOUR, abs=10)


def test_follower_removes_no_outage_with_time_that_its_clock_skipped() -> None:
    leader, follower = Machine(), Machine()
    follower.step_clock(-HOUR)
    for machine in (leader, follower):
        machine.stop(100)
        machine.run(10)
    follower.step_clock(HOUR)
    for machine in (leader, follower):
        machine.run(10)
    assert list_lengths(record(NEW, leader, follower)) == [100]


def test_log_stays_bounded_and_loses_no_downtime_when_a_node_flaps() -> None:
    machine, log = Machine(), NEW
    for _ in range(OUTAGES_MAX + 10):
        machine.stop(30)
        machine.run(4)
        log = extend_log(log, machine.uptime, is_alone=True)
    assert len(log.outages) == OUTAGES_MAX
    assert count_seconds((outage.start, outage.end) for outage in log.outages) == 30 * (OUTAGES_MAX + 10) + 4 * 10
