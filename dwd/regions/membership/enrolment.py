"""Turns a cluster into a region, by creating a federation or accepting an invitation.

An invitation is a join token (`dwd.net.pki.tokens`) that is listed in the federation config. The token gives the
joining cluster the inviting region's CA, so even the first call uses mutual TLS.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, ClusterId, RegionId
from dwd.base.regions import Federation, FederationConfig, Region
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import ChangeIam, DeleteAccessKey
from dwd.meta.core.control.iam.entities import IamEdit
from dwd.meta.core.control.queries import GetTopology, ListBuckets
from dwd.meta.core.control.replication.federation_config import encode_charter
from dwd.meta.core.control.settings.commands import SettingEdit
from dwd.meta.core.versions import OLDEST_SERVED
from dwd.net.pki.peers import check_cluster_id
from dwd.net.pki.tokens import decode_token
from dwd.net.pki.trust import parse_ca_bundle
from dwd.objects.iam.stand_in import SET_MARKER, stands_in_for_minio, unmark_empty_store
from dwd.regions.membership.config_gossip import CHANGE_SECONDS, format_ca_bundle
from dwd.regions.membership.config_paxos import ConfigPaxos
from dwd.regions.membership.core import config_changes
from dwd.regions.membership.messages import Acceptance, Application
from dwd.regions.membership.namesakes import is_empty, list_iam_names, list_shared_keys, plan_merges
from dwd.regions.membership.ports import UNKNOWN_METHOD
from dwd.regions.membership.rpc.links import send_join_request
from dwd.runtime.turns import run_in_steps

EDITS_PER_COMMAND = 100

_log = structlog.get_logger("dwd.regions")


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

    async def join(
        self,
        text: str,
        endpoints: tuple[str, ...],
        *,
        merged: tuple[str, ...],
        take_settings: Callable[[Sequence[SettingEdit]], Awaitable[None]],
        deadline: float,
    ) -> Federation:
        """Joins a federation with an invitation token. `merged` has the names that may exist on both sides.

        An empty cluster first takes the inviting region's meaning of policies, and its settings.
        Raises InvalidArgument, Conflict, Unavailable, or whatever `admit` raises.
        """
        token, authorities = decode_token(text, clock=self.clock), await self._read_authorities(deadline)
        known = self.meta.view.federation()
        if known is not None:
            if all(region.cluster != token.cluster_id for region in known.other_regions()):
                raise _make_already_member_error(known)
            return known
        buckets = (await self.meta.read(ListBuckets(limit=1), deadline=deadline)).buckets
        await self.meta.refresh_view(deadline=deadline)
        names = await run_in_steps(list_iam_names(self.meta.view))
        application = Application(
            cluster=self.cluster,
            endpoints=endpoints,
            authorities=authorities,
            has_buckets=bool(buckets),
            version=self.meta.version(CONTROL_GROUP),
            as_minio=stands_in_for_minio(self.meta.view),
            lists_names=True,
            names=tuple(names),
            merged=merged,
            is_empty=is_empty(self.meta.view, names),
        )
        try:
            reply = await send_join_request(token, application, self.clock, deadline=deadline)
        except DwError as error:
            if error.code in {UNKNOWN_METHOD, "federation.method"}:
                raise _make_outdated_error("the inviting region") from error
            raise
        if application.is_empty:  # before it becomes a region, so that a repeated join finishes this
            if reply.as_minio != application.as_minio:
                await self._change_meaning(application, deadline)
            await take_settings(reply.settings)
        await self._give_up_keys(reply.taken_keys, deadline)
        return await self.paxos.learn(reply.charter, deadline=deadline)

    async def _give_up_keys(self, key_ids: Sequence[str], deadline: float) -> None:
        """Deletes keys while that is still a local change. Their secrets and limits would replace the older ones."""
        for key_id in key_ids:
            await self.meta.control(DeleteAccessKey(access_key=key_id), deadline=deadline)
            _log.warning("the inviting region's key replaces this cluster's", key=key_id, hint="use that key's secret")

    async def _change_meaning(self, application: Application, deadline: float) -> None:
        await self.meta.refresh_view(deadline=deadline)
        if not is_empty(self.meta.view, await run_in_steps(list_iam_names(self.meta.view))):
            raise _make_other_meaning_error(application)
        if application.as_minio:
            await unmark_empty_store(self.meta, deadline=deadline)
        else:
            await self.meta.control(SET_MARKER, deadline=deadline)

    async def admit(
        self, token: str, application: Application, list_settings: Callable[[], tuple[SettingEdit, ...]] = tuple
    ) -> Acceptance:
        """Admits the cluster that presented the token with this ID, and returns the new config.

        Raises SafetyRefused, or whatever `config_changes.admit` raises.
        """
        deadline = self.clock.monotonic() + CHANGE_SECONDS
        check_cluster_id(application.cluster)
        parse_ca_bundle(application.authorities.encode())
        charter = (await self.paxos.read_federation(deadline=deadline)).charter
        if application.version < OLDEST_SERVED or not application.lists_names:
            raise _make_outdated_error("the joining cluster")
        as_minio = stands_in_for_minio(self.meta.view)
        if application.as_minio != as_minio and not application.is_empty:
            raise _make_other_meaning_error(application)
        is_witness = any(invite.token == token and invite.witness for invite in charter.invitations)
        if application.has_buckets and is_witness:
            raise SafetyRefused(
                "federation.witness_has_buckets",
                "a witness stores no data, but this cluster has buckets",
                hint="invite it without --witness, or use an empty cluster",
            )
        amend = partial(
            config_changes.admit,
            token=token,
            now_unix_ms=self.clock.unix_ms(),
            cluster=application.cluster,
            endpoints=application.endpoints,
            authorities=application.authorities,
        )
        admitted = amend(charter)
        is_new = admitted != charter  # a newcomer whose answer was lost is a voter already, and cannot vote yet
        merges: list[IamEdit] = []
        settings: tuple[SettingEdit, ...] = ()
        taken_keys: tuple[str, ...] = ()
        if not any(region.cluster == application.cluster and region.witness for region in admitted.members()):
            await self.meta.refresh_view(deadline=deadline)
            names = await run_in_steps(list_iam_names(self.meta.view))
            merges = plan_merges(names, application.names, application.merged if is_new else ("*",))
            settings, taken_keys = list_settings(), list_shared_keys(names, application.names)
        if is_new:
            charter = await self.paxos.change(amend, deadline=deadline)
        for start in range(0, len(merges), EDITS_PER_COMMAND):  # only after the vote, because they can end grants
            command = ChangeIam(edits=tuple(merges[start : start + EDITS_PER_COMMAND]))
            await self.meta.control(command, deadline=deadline)
        return Acceptance(charter=encode_charter(charter), as_minio=as_minio, settings=settings, taken_keys=taken_keys)

    async def _read_authorities(self, deadline: float) -> str:
        return format_ca_bundle(await self.meta.read(GetTopology(), deadline=deadline))


def _make_other_meaning_error(application: Application) -> SafetyRefused:
    which = "joining" if application.as_minio else "inviting"
    return SafetyRefused(
        "federation.policies_differ",
        f"only the {which} cluster stands in for MinIO, so a shared policy would have two meanings",
        hint="join with a cluster that has no buckets, policies or ordinary users yet",
    )


def _make_outdated_error(which: str) -> SafetyRefused:
    return SafetyRefused(
        "federation.join_outdated",
        f"{which} runs a release before 2.0",
        hint="upgrade all its nodes to 2.0, and join again",
    )


def _make_already_member_error(known: Federation) -> Conflict:
    return Conflict(
        "federation.other",
        f"this cluster is already region {known.own.name} of a federation",
        hint="a cluster cannot change its federation or its region name",
    )
