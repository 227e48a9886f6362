"""Issues the tokens that new pods need to join the cluster.

A pod requests and receives its token through a shared Kubernetes Secret (`JoinSecret`).
"""

from dwd.api.admin.joins import create_token
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.ids import CONTROL_GROUP
from dwd.features.audit.recording.ports import AuditLog
from dwd.features.context import FeatureContext
from dwd.features.upgrade.kubernetes.join_secret import JoinSecret
from dwd.runtime.worker import Progress

TOKEN_MINUTES = 5


class JoinTokenIssuer:
    """A worker that answers token requests.

    Only the leader of the control Raft group polls the Secret, so the load on the Kubernetes API server does not grow
    with the cluster.
    """

    name = "kubernetes.usher"
    idle_seconds = 5.0

    def __init__(self, context: FeatureContext, secret: JoinSecret, audit_log: AuditLog) -> None:
        self._context = context
        self._secret = secret
        self._audit_log = audit_log

    async def work(self) -> Progress:
        """Issues a join token to one waiting pod, if this node leads the control group."""
        if not self._context.meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        state = await self._secret.claim_for_cluster(self._context.cluster)  # the Secret may have been recreated
        if not state.waiting_pods:
            return Progress.IDLE
        pod = state.waiting_pods[0]
        issued = await create_token(self._context, minutes=TOKEN_MINUTES)
        self._audit_log.note(
            AuditEvent(
                at_ms=self._context.clock.unix_ms(),
                kind=Kind.SYSTEM,
                outcome=Outcome.OK,
                action="kubernetes:InvitePod",
                target=pod,
                detail=f"join token {issued.token_id}",
            )
        )
        await self._secret.deliver_token(pod, issued.token)
        return Progress.BUSY
