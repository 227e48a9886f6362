"""Runs some seeds of the survival simulator, and shows that it finds planted faults. `make sim-survival` runs more."""

from collections import Counter
from dataclasses import replace

import pytest

from dwd.cluster.survival.core import fragment_check, loss, what_if, write_check
from dwd.cluster.survival.core.verdict import Finding, Need, Outcome
from tests.sim.survival.run import check_seed
from tests.support.sampling import by_form

UNKNOWN = Finding(outcome=Outcome.UNKNOWN, need=Need.FRAGMENTS, text="")
ONE_DEVICE_FULL_AND_ONE_DOWN = 90
THIRD_NODE_NOT_IN_THE_LAYOUT = 172
GOAL_ON_UNEVEN_NODES = 2072
SUMMARIZE = what_if._summarize_group
FAULTS = {
    "shared disks are ignored": (loss, "is_lost_with", lambda sets, lost: False),
    "an old scan proves anything": (fragment_check.FragmentCheck, "_is_proven_by_scan", lambda *_: True),
    "everything is unknown": (fragment_check.FragmentCheck, "check", lambda *_: [UNKNOWN]),
    "fragments fit anywhere": (write_check, "_can_place", lambda *_: True),
    "lagging replicas count": (
        what_if,
        "_summarize_group",
        lambda group, running: SUMMARIZE(replace(group, lagging=frozenset(), far_behind=frozenset()), running),
    ),
}


@pytest.mark.parametrize(
    "seeds",
    [
        (*range(1, 21), GOAL_ON_UNEVEN_NODES, ONE_DEVICE_FULL_AND_ONE_DOWN, THIRD_NODE_NOT_IN_THE_LAYOUT),
        pytest.param(range(21, 3001), marks=pytest.mark.campaign),
    ],
    ids=["first", "thousands"],
)
async def test_no_claim_is_false(seeds):
    seeds, outcomes = by_form(short=seeds[:60], long=seeds), Counter()
    assert [fault for seed in seeds for fault in await check_seed(seed, outcomes)] == []
    assert set(outcomes) == set(Outcome)


@pytest.mark.campaign
@pytest.mark.parametrize("fault", FAULTS)
async def test_simulator_finds_a_planted_fault(fault, monkeypatch):
    monkeypatch.setattr(*FAULTS[fault])
    write_check.predict_write.cache_clear()
    try:
        for seed in range(1, 1001):
            if await check_seed(seed):
                return
    finally:
        write_check.predict_write.cache_clear()
    pytest.fail("no seed found it")
