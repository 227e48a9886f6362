"""Turns a cluster into a region, by creating a federation or accepting an invitation.

An invitation is a join token (`dwd.net.pki.tokens`) that is listed in the federation config. The token gives the
joining cluster the inviting region's CA, so even the first call uses mutual TLS.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError, SafetyRefused, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, ClusterId, RegionId
from dwd.base.regions import LAG_LIMIT_VERSION, Federation, FederationConfig, Region
from dwd.meta.client import MetaClient
from dwd.meta.core.control.iam.details import AFFECT_ACCESS, DETAILS_VERSION
from dwd.meta.core.control.queries import GetTopology, ListBuckets
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.meta.core.control.replication.schema import VERSION
from dwd.net.pki.peers import check_cluster_id
from dwd.net.pki.tokens import decode_token
from dwd.net.pki.trust import parse_ca_bundle
from dwd.objects.iam.revoked_sessions import list_keys_of_revoked_sessions
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.regions.approval_delay import APPROVALS_VERSION, read_delay_seconds
from dwd.regions.membership.admission import APPLY, APPLY_AS_MINIO, APPLY_WITH_IAM
from dwd.regions.membership.config_gossip import CHANGE_SECONDS, format_ca_bundle
from dwd.regions.membership.config_paxos import ConfigPaxos
from dwd.regions.membership.core import config_changes
from dwd.regions.membership.messages import Application, CharterNews
from dwd.regions.membership.ports import UNKNOWN_METHOD
from dwd.regions.membership.rpc.links import send_join_request


@frozen
class Enrolment:
    """Creates a federation, joins one, or admits an invited cluster. Every step is idempotent."""

    cluster: ClusterId
    meta: MetaClient
    paxos: ConfigPaxos
    clock: Clock

    async def create_federation(
        self, name: str, endpoints: tuple[str, ...], priority: int, *, deadline: float
    ) -> Federation:
        """Makes this cluster the first region. Raises InvalidArgument, Conflict, Unavailable."""
        authorities = await self._read_authorities(deadline)
        known = self.meta.view.federation()
        if known is not None and known.own.name != name:
            raise _make_already_member_error(known)
        region = Region(
            number=RegionId(1),
            name=name,
            priority=priority,
            cluster=self.cluster,
            endpoints=endpoints,
            authorities=authorities,
        )
        charter = config_changes.with_region(FederationConfig(identity=self.cluster, revision=1), region)
        return await self.paxos.learn(encode_charter(charter), deadline=deadline)

    async def join(self, text: str, endpoints: tuple[str, ...], *, deadline: float) -> Federation:
        """Joins a federation with an invitation token.

        Raises InvalidArgument, Conflict, Unavailable, or whatever `admit` raises.
        """
        token, authorities = decode_token(text, clock=self.clock), await self._read_authorities(deadline)
        known = self.meta.view.federation()
        if known is not None:
            if all(region.cluster != token.cluster_id for region in known.other_regions()):
                raise _make_already_member_error(known)
            return known
        buckets = (await self.meta.read(ListBuckets(limit=1), deadline=deadline)).buckets
        application = Application(
            cluster=self.cluster,
            endpoints=endpoints,
            authorities=authorities,
            has_buckets=bool(buckets),
            version=self.meta.version(CONTROL_GROUP),
            as_minio=stands_in_for_minio(self.meta.view),
        )
        await self.meta.refresh_view(deadline=deadline)
        path = APPLY_WITH_IAM if self._needs_iam_details() else APPLY
        if application.as_minio:
            path = APPLY_AS_MINIO
        try:
            reply = await send_join_request(token, application, self.clock, deadline=deadline, path=path)
        except DwError as error:
            if path != APPLY and error.code in {UNKNOWN_METHOD, "federation.method"}:
                if application.as_minio:
                    raise _make_other_meaning_error(application) from error
                raise _make_older_regions_error("the inviting region") from error
            raise
        return await self.paxos.learn(reply.charter, deadline=deadline)

    def _needs_iam_details(self) -> bool:
        """Returns whether a region below DETAILS_VERSION would grant access that this one refuses."""
        view = self.meta.view
        return bool(view.list_iam_holders(*AFFECT_ACCESS) or list_keys_of_revoked_sessions(view, self.clock.unix_ms()))

    async def admit(self, token: str, application: Application) -> CharterNews:
        """Admits the cluster that presented the token with this ID, and returns the new config.

        Raises SafetyRefused, or whatever `config_changes.admit` raises.
        """
        deadline = self.clock.monotonic() + CHANGE_SECONDS
        check_cluster_id(application.cluster)
        parse_ca_bundle(application.authorities.encode())
        charter = (await self.paxos.read_federation(deadline=deadline)).charter
        if application.as_minio != stands_in_for_minio(self.meta.view):
            raise _make_other_meaning_error(application)
        if application.has_buckets and any(invite.token == token and invite.witness for invite in charter.invitations):
            raise SafetyRefused(
                "federation.witness_has_buckets",
                "a witness stores no data, but this cluster has buckets",
                hint="invite it without --witness, or use an empty cluster",
            )
        if charter.auto_failover_lag_seconds_max and application.version < LAG_LIMIT_VERSION:
            raise SafetyRefused(
                "failover.lag_limit_unsupported",
                "automatic failover has a limit on lag, which needs release 1.4 in every region",
                hint="finalize 1.4 in this cluster, or remove the limit: `dwctl failover auto --max-lag-seconds 0`",
            )
        if application.version < APPROVALS_VERSION and read_delay_seconds(self.meta.view):
            message = "approvals.delay is set, which needs release 1.4 in every region"
            raise SafetyRefused("approval.unsupported", message, hint="finalize 1.4 in this cluster first")
        if application.version < DETAILS_VERSION and self._needs_iam_details():
            message = (
                "the IAM API is in use or a user has just revoked sessions, which needs release 1.4 in every region"
            )
            raise SafetyRefused("iam.unsupported", message, hint="finalize 1.4 in this cluster first")
        amend = partial(
            config_changes.admit,
            token=token,
            now_unix_ms=self.clock.unix_ms(),
            cluster=application.cluster,
            endpoints=application.endpoints,
            authorities=application.authorities,
        )
        if amend(charter) != charter:  # a newcomer whose answer was lost is a voter already, and cannot vote yet
            charter = await self.paxos.change(amend, deadline=deadline)
        return CharterNews(revision=charter.revision, charter=encode_charter(charter))

    async def admit_with_iam(
        self, list_older: Callable[..., Awaitable[list[str]]], token: str, application: Application
    ) -> CharterNews:
        """Like `admit`, but refuses if `list_older` finds a region that would ignore the cluster's inline policies."""
        deadline = self.clock.monotonic() + CHANGE_SECONDS
        federation = await self.paxos.read_federation(deadline=deadline)
        is_invited = any(invite.token == token for invite in federation.charter.invitations)  # false for a retry
        if is_invited and (older := await list_older(federation, DETAILS_VERSION, deadline=deadline)):
            raise _make_older_regions_error(", ".join(older))
        return await self.admit(token, application)

    async def _read_authorities(self, deadline: float) -> str:
        topology = await self.meta.read(GetTopology(), deadline=deadline)
        if self.meta.version(CONTROL_GROUP) < VERSION:
            raise Unavailable(
                "meta.version_needed",
                "some nodes of this cluster may not support regions yet",
                hint="try again once every node runs this release",
            )
        return format_ca_bundle(topology)


def _make_other_meaning_error(application: Application) -> SafetyRefused:
    which, command = ("joining", "dwd init") if application.as_minio else ("inviting", "dwd quickstart --as-minio")
    return SafetyRefused(
        "federation.policies_differ",
        f"only the {which} cluster stands in for MinIO, so a shared policy would have two meanings",
        hint=f"join with a new cluster from `{command}`",
    )


def _make_older_regions_error(regions: str) -> SafetyRefused:
    return SafetyRefused(
        "iam.unsupported",
        f"this cluster uses the IAM API, or users' own keys or revocations, but 1.4 is not finalized in {regions}",
        hint="upgrade there, run `dwctl upgrade finalize`, and join again",
    )


def _make_already_member_error(known: Federation) -> Conflict:
    return Conflict(
        "federation.other",
        f"this cluster is already region {known.own.name} of a federation",
        hint="a cluster cannot change its federation or its region name",
    )
