"""Puts the trail of one node together."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.audit.founding import Founder
from dwd.audit.reader import Reader
from dwd.audit.recorder import Recorder
from dwd.audit.replicas import Replicas
from dwd.audit.rooting import Rooting
from dwd.base.clock import Clock
from dwd.meta.client import MetaClient


@dataclass(frozen=True, slots=True, kw_only=True)
class TrailParts:
    """`founder` and `rooting` are workers."""

    recorder: Recorder
    reader: Reader
    founder: Founder
    rooting: Rooting

    @classmethod
    def of(cls, recorder: Recorder, founder: Founder, replicas: Replicas, meta: MetaClient, clock: Clock) -> TrailParts:
        rooting = Rooting(replicas, meta=meta, key=founder.key, clock=clock)
        reader = Reader(replicas, rooting, key=founder.key, flush=recorder.flush)
        return cls(recorder=recorder, reader=reader, founder=founder, rooting=rooting)
