"""Histories of strong buckets are linearizable under faults, and are not once a rule of the protocol is broken."""

from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.meta.core.shard.strong.rows import Decree, KeyVote
from dwd.meta.core.shard.strong.votes import voted
from dwd.regions.strong.core.decrees import Motion, amended
from tests.history.record import is_acknowledged
from tests.sim.strong.run import run

SEEDS_MAX = 40


def _faithless(vote: KeyVote, ballot: int, decree: Decree | None) -> KeyVote | None:
    return voted(vote if decree is None else replace(vote, promised=0), ballot, decree)


def _forgetful(decree: Decree, motion: Motion) -> Decree:
    others = tuple(one for one in decree.verdicts if one.draft != motion.draft)
    return amended(
        replace(decree, verdicts=others), replace(motion, withdrawn=motion.withdrawn and others == decree.verdicts)
    )


PLANTED: dict[str, tuple[str, Any]] = {
    "promise-broken": ("dwd.meta.core.shard.strong.votes.voted", _faithless),
    "minority-decides": ("dwd.regions.strong.core.bucket_config.quorum", lambda *_: 1),
    "bytes-in-one-region": ("dwd.regions.strong.core.bucket_config.copies", lambda *_: 1),
    "first-vote-counts": ("dwd.regions.strong.core.decrees.newest", lambda votes: votes[0]),
    "unchosen-is-read": ("dwd.regions.strong.core.decrees.is_chosen", lambda _: True),
    "draft-judged-twice": ("dwd.regions.strong.core.decrees.amended", _forgetful),
    "order-by-clock": ("dwd.regions.strong.core.decrees.next_dot", lambda *_: 0),
    "local-listing": ("dwd.regions.strong.reader.StrongReader.settle_range", AsyncMock(return_value={})),
    "old-disks-vote": ("dwd.regions.strong.vote_recovery.VoteRecovery.require", AsyncMock()),
    "old-disks-learn-nothing": ("dwd.meta.core.shard.strong.votes.adopt", lambda *_: None),
    "bytes-not-fetched": ("dwd.regions.strong.payload_transfer.PayloadTransfer.show", AsyncMock()),
}


@pytest.mark.slow
def test_a_short_history_is_linearizable() -> None:
    report, history = run(1, seconds=8)
    assert not report.message
    assert any(map(is_acknowledged, history.operations))


@pytest.mark.campaign
@pytest.mark.parametrize("seed", range(1, 11))
def test_a_history_is_linearizable(seed: int) -> None:
    assert not run(seed)[0].message, f"again: python -m tests.sim.strong.run {seed}"


@pytest.mark.campaign
@pytest.mark.parametrize("fault", PLANTED)
def test_a_planted_fault_is_found(fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*PLANTED[fault])
    assert any(run(seed)[0].checker in {"linearizable", "serving"} for seed in range(1, SEEDS_MAX))
