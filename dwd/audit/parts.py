"""Builds the audit log components of one node."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.audit import metrics
from dwd.audit.founding import Founder
from dwd.audit.keys import Keys
from dwd.audit.reader import Reader
from dwd.audit.recorder import Recorder
from dwd.audit.replicas import Replicas
from dwd.audit.rooting import Rooting
from dwd.base.audit.acts import Act, Kind, Outcome
from dwd.base.clock import Clock
from dwd.base.ids import AUDIT_GROUP, GroupId
from dwd.meta.client import MetaClient

WRONG_ACTION = "audit:ReplicaWrong"


@dataclass(frozen=True, slots=True, kw_only=True)
class TrailParts:
    """The audit log components of one node. The `Bootstrapper` and the `RootSigner` are workers."""

    recorder: Recorder
    reader: Reader
    founder: Founder
    rooting: Rooting
    clock: Clock

    @classmethod
    def of(
        cls, recorder: Recorder, founder: Founder, keys: Keys, replicas: Replicas, meta: MetaClient, clock: Clock
    ) -> TrailParts:
        rooting = Rooting(replicas, meta=meta, keys=keys, clock=clock)
        reader = Reader(replicas, rooting, keys=keys, flush=recorder.flush)
        return cls(recorder=recorder, reader=reader, founder=founder, rooting=rooting, clock=clock)

    def found_wrong(self, group: GroupId, why: str) -> None:
        """Records that the local replica of the audit log was wrong, because its repair leaves no other evidence."""
        if group == AUDIT_GROUP:
            metrics.CHAIN_BREAKS.add()
            now_ms = self.clock.unix_ms()
            self.recorder.note(
                Act(at_ms=now_ms, kind=Kind.SYSTEM, outcome=Outcome.FAILED, action=WRONG_ACTION, detail=why)
            )
