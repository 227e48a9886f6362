"""Builds the audit log components of one node."""

from dwd.base.clock import Clock
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.frozen import frozen
from dwd.base.ids import AUDIT_GROUP, GroupId
from dwd.features.audit.recording import metrics
from dwd.features.audit.recording.bootstrap import Bootstrapper
from dwd.features.audit.recording.keys import Keys, RootSigner
from dwd.features.audit.recording.reader import Reader
from dwd.features.audit.recording.recorder import Recorder
from dwd.features.audit.recording.replicas import Replicas
from dwd.meta.client import MetaClient

WRONG_ACTION = "audit:ReplicaWrong"


@frozen
class AuditContext:
    """The audit log components of one node. The `Bootstrapper` and the `RootSigner` are workers."""

    recorder: Recorder
    reader: Reader
    founder: Bootstrapper
    root_signer: RootSigner
    clock: Clock

    @classmethod
    def build(
        cls, recorder: Recorder, founder: Bootstrapper, keys: Keys, replicas: Replicas, meta: MetaClient, clock: Clock
    ) -> AuditContext:
        root_signer = RootSigner(replicas, meta=meta, keys=keys, clock=clock)
        reader = Reader(replicas, root_signer, keys=keys, flush=recorder.flush)
        return cls(recorder=recorder, reader=reader, founder=founder, root_signer=root_signer, clock=clock)

    def record_corruption(self, group: GroupId, why: str) -> None:
        """Records an audit event saying that this node's audit log replica was corrupt.

        Repairing the replica leaves no other evidence of the corruption.
        """
        if group == AUDIT_GROUP:
            metrics.CHAIN_BREAKS.add()
            now_ms = self.clock.unix_ms()
            self.recorder.note(
                AuditEvent(at_ms=now_ms, kind=Kind.SYSTEM, outcome=Outcome.FAILED, action=WRONG_ACTION, detail=why)
            )
