"""Names that 1.2 lacked give the results of 1.1 when they are called as in 1.1."""

import subprocess
import sys
from importlib import import_module
from math import inf
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base import releases, units
from dwd.base.errors import InvalidArgument, VersionRefused
from dwd.blocks.devices.fragments import Purpose
from dwd.raft.core import clocks
from dwd.raft.ports import StateMachine
from tests.compat.releases import KEPT

CLOCK = Mock(monotonic=lambda: 0.0)
RUN_WITH_FORMER_KEYWORDS = """
import inspect, runpy, sys
from dwd.raft.host import host, lifecycle, relays, replica
built = {}
def call_with(module, name, former, current):
    kind = getattr(module, name)
    def build(*arguments, **keywords):
        keywords = inspect.signature(kind).bind(*arguments, **keywords).arguments
        keywords[former] = keywords.pop(current)
        built[name] = kind(**keywords)
        return built[name]
    setattr(module, name, build)
for name in ("Engine", "HostContext"):
    call_with(host, name, "complaints", "rejections")
for module, name in ((host, "Lifecycle"), (lifecycle, "Replica"), (replica, "LogWork"), (replica, "Installs")):
    call_with(module, name, "around", "context")
del sys.argv[0]
try:
    runpy.run_path(sys.argv[0], run_name="__main__")
finally:
    assert len(built) == 6 and built["HostContext"].complaints is built["HostContext"].rejections
    status = built["Replica"].core.status()
    assert (status.configuration_index, status.configuration_pending) == (1, False), status
    assert len(relays.fellows(built["Replica"])) == 3
"""


def test_units_are_parsed():
    assert [units.parse_bytes(text=text) for text in ("1.5 KiB", "2MB", "7")] == [1536, 2_000_000, 7]
    assert units.parse_duration(text="10m") == 600
    assert [units.parse_period(text=text) for text in ("4y", "1d")] == [1461 * 86_400, 86_400]
    assert units.parse_time(text="2s", now_unix_ms=5000) == 3000
    span = units.parse_span(since="", until="1970-01-02", now_unix_ms=0)
    assert span == {"from_unix_ms": 0, "to_unix_ms": 2 * units.DAY_MS}
    with pytest.raises(InvalidArgument) as refusal:
        units.parse_period("soon")
    assert refusal.value.code == "units.duration"


def test_window_is_this_series_and_the_previous_one():
    for series in releases.SERIES[-2:]:
        releases.require_in_window(series.version, "the cluster")
    for version in (releases.SERIES[-3].version, releases.SERIES[-1].version + 1):
        with pytest.raises(VersionRefused):
            releases.require_in_window(version=version, what="the cluster", series="")


def test_clock_is_judged():
    opinion = clocks.judge(own=60_000.0, others=[0.0, 0.0], voters=3, error_ms=0.0)
    assert isinstance(opinion, clocks.Opinion)
    assert (opinion.off, opinion.distance_ms) == (True, 60_000.0)


async def test_repair_reads_carry_their_purpose():
    former, fragments = import_module("dwd.blocks.repair_reading"), AsyncMock()
    await former.PacedFragments(fragments, Purpose.REPAIR).get(1, "key", offset=2, length=3, deadline=4)
    fragments.get.assert_awaited_once_with(1, "key", offset=2, length=3, deadline=4, purpose=Purpose.REPAIR)
    unused = dict.fromkeys(("topology", "reports", "tasks", "balancer"))
    reader = former.repair_reader(fragments=fragments, clock=CLOCK, purpose=Purpose.REPAIR, **unused)
    assert (reader.purpose, reader.latencies.read_hedge_seconds(1)) == (Purpose.REPAIR, inf)


def test_setbacks_are_noted():
    former = import_module("dwd.blocks.setbacks")
    setbacks, full = former.Setbacks(CLOCK), former.Setback.FULL
    setbacks.note(device=1, setback=full, changed_ms=5)
    writer = Mock(faults=setbacks, topology=Mock(devices=lambda: {2: Mock(changed_ms=5)}))
    import_module("dwd.blocks.writing").BlockWriter.set_back(writer, device=2, setback=full)
    assert [setbacks.of(device, changed_ms=5) for device in (1, 2, 3)] == [full, full, None]
    with pytest.raises(TypeError, match="multiple values"):
        setbacks.note(1, setback=full, fault=full, changed_ms=5)


def test_subclass_of_state_machine_expects_no_costly_entries():
    assert type("Machine", (StateMachine,), {})().expects_costly_entries() is False


@pytest.mark.slow
def test_raft_commits_when_its_parts_are_built_with_former_keywords(tmp_path):
    example = [KEPT / "1.1.0/key_value.py.txt", "values", "put", "color", "red"]
    subprocess.run([sys.executable, "-c", RUN_WITH_FORMER_KEYWORDS, *example], cwd=tmp_path, timeout=120, check=True)
