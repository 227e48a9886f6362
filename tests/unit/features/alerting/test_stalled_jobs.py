"""Jobs that wait by design count as stalled while they fail."""

from unittest.mock import Mock

import pytest

from dwd.features.alerting.signals.watch import Stalls
from dwd.features.alerting.wiring import WAITING_JOBS
from dwd.meta.core.control.job_rows import JobState
from dwd.node.identity.authority_job import STEPS
from dwd.objects.transfer.core.progress import MirrorStatus, SweepProgress, encode_status


@pytest.fixture
def stalls(monkeypatch: pytest.MonkeyPatch) -> Stalls:
    monkeypatch.setattr(Stalls, "_read_saved_stalls", lambda _: {})
    return Stalls(WAITING_JOBS, Mock(), Mock())


def is_stalled(stalls: Stalls, kind: str, *, step: int = 0, cursor: bytes = b"", blocker: str = "") -> bool:
    row = Mock(job=1, kind=kind, state=JobState.RUNNING, step=step, done=0, cursor=cursor, blocker=blocker, updated=0)
    return any(seconds for _, seconds, _ in stalls.compute_job_gauges([row], 2**42))


def test_mirror_is_stalled_from_a_failure_until_it_recovers(stalls: Stalls) -> None:
    for failures, synced_ms, blocker, expected in (
        (0, 1, "", False),
        (1, 1, "", True),
        (0, 1, "", True),
        (0, 2, "", False),
        (0, 2, "access denied; retrying", True),
        (0, 2, "", True),
        (0, 3, "", False),
    ):
        cursor = encode_status(MirrorStatus(tally=SweepProgress(trouble_count=failures), in_step_ms=synced_ms))
        assert is_stalled(stalls, "bucket.mirror", cursor=cursor, blocker=blocker) is expected


def test_rotation_may_wait_only_for_operators(stalls: Stalls) -> None:
    for step, name in enumerate(STEPS):
        assert is_stalled(stalls, "authority.rotate", step=step) is ("operators" not in name)
