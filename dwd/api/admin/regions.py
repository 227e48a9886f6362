"""Admin operations on a federation, which is a set of clusters (regions) that replicate to each other.

They validate a region's endpoints, invite or change a region, and report the status of the regions.
"""

import os
from contextlib import suppress
from dataclasses import replace

from dwd.api.admin.context import PEER_SECONDS, AdminContext
from dwd.api.admin.joins import open_cluster_authority
from dwd.base.errors import Conflict, DwError, InvalidArgument, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.regions import FederationConfig, Invitation, Region, RegionState
from dwd.meta.core.control.replication.accounts import LIVE, MERGED_INTO
from dwd.meta.core.control.replication.commands import Account
from dwd.net.pki.tokens import encode_token
from dwd.regions.failover.core.health_matrix import Matrix
from dwd.regions.failover.core.reports import Outlook
from dwd.regions.membership.core import config_changes
from dwd.runtime.concurrency import map_concurrent

INVITATION_MINUTES_DEFAULT = 60


@frozen
class RegionSpec:
    """The requested changes to a region. A field that is None or empty is left unchanged."""

    endpoints: tuple[str, ...] = ()
    labels: tuple[str, ...] = ()
    priority: int | None = None
    s3_url: str | None = None
    paused: bool | None = None


async def resolve_own_endpoints(context: AdminContext, given: tuple[str, ...], *, untried: bool) -> tuple[str, ...]:
    """Validates and returns this region's endpoints. Raises InvalidArgument or SafetyRefused.

    If the cluster is not in a federation yet, each endpoint is also probed. `untried` skips the probes.
    """
    if not given and not context.regions.address():
        raise InvalidArgument(
            "federation.no_endpoint",
            "this region has no endpoint that other regions can connect to",
            hint="run `dwctl node open ADDRESS`, or set `regions` in the [listen] section and pass --endpoint",
        )
    endpoints, probe = given or (context.regions.address(),), context.regions.knock
    config_changes.check_endpoints(endpoints)
    if probe is not None and not untried and context.meta.view.federation() is None:
        for endpoint, problem in zip(endpoints, await map_concurrent(endpoints, probe), strict=True):
            if problem:
                raise SafetyRefused(
                    "federation.endpoint_wrong",
                    f"{endpoint} does not reach this cluster's region listener: {problem}",
                    hint=(
                        "set `regions` in the [listen] section and restart that node, or fix the address; if only "
                        "other regions can reach it, pass --untried"
                    ),
                )
    return endpoints


async def invite(context: AdminContext, name: str, *, witness: bool, priority: int, minutes: int) -> tuple[str, int]:
    """Invites a region, and returns the token and its expiry in Unix ms.

    Raises InvalidArgument and the errors of `ConfigPaxos.change`.
    """
    paxos, now, minutes = context.regions.paxos, context.clock.unix_ms(), minutes or INVITATION_MINUTES_DEFAULT
    federation = await paxos.read_federation(deadline=context.deadline())
    invitation = Invitation(
        token=os.urandom(8).hex(), name=name, witness=witness, priority=priority, expires_unix_ms=now + minutes * 60_000
    )
    authority = open_cluster_authority(context, context.meta.view.topology())
    credential = authority.issue_join(invitation.token, clock=context.clock, minutes=minutes)
    await paxos.change(lambda config: config_changes.invite(config, invitation, now), deadline=context.deadline())
    return encode_token(credential, federation.own.endpoints), invitation.expires_unix_ms


async def set_region(context: AdminContext, name: str, spec: RegionSpec) -> Region:
    """Changes a region. Raises NotFound, InvalidArgument, Conflict and the errors of `ConfigPaxos.change`."""

    def apply_spec(config: FederationConfig) -> FederationConfig:
        region = config.region_by_name(name)
        changed = replace(
            region,
            endpoints=spec.endpoints or region.endpoints,
            s3_url=region.s3_url if spec.s3_url is None else spec.s3_url.removesuffix("/"),
            labels=spec.labels or region.labels,
            priority=region.priority if spec.priority is None else spec.priority,
            state=region.state if spec.paused is None else _pause_or_resume(region, paused=spec.paused),
        )
        return config_changes.with_region(config, changed)

    return (await context.regions.paxos.change(apply_spec, deadline=context.deadline())).region_by_name(name)


async def summarize_regions(context: AdminContext) -> str:
    """Returns the regions line of the cluster status, or "" outside a federation. It contacts no other region."""
    federation, outlook = context.meta.view.federation(), Outlook()
    if federation is None:
        return ""
    own = federation.own
    if own.state is RegionState.REMOVED:
        return f"{own.name} (here) was removed and does not serve clients; see `dwctl region secede`"
    with suppress(DwError):  # status must work when the control group has no quorum
        outlook = await context.regions.failover.prober.read_reports(deadline=context.deadline(PEER_SECONDS))
    matrix = Matrix(federation, outlook)

    def describe(region: Region) -> str:
        marks = {
            "here": region == own,
            "witness": region.witness,
            region.state.name.lower(): region.state is not RegionState.ACTIVE,
            "seeding": region.seeding,
            "secondary": bool(region.successor),
            "not replicating until it is upgraded to 1.5 or later and finalized": any(
                seen.is_outdated for seen in matrix.observations(region).values()
            ),
        }
        text = ", ".join(mark for mark, holds in marks.items() if holds)
        return f"{region.name} {matrix.health(region)[0]}" + (f" ({text})" if text else "")

    return ", ".join(map(describe, federation.charter.members()))


def classify_outdated_region(context: AdminContext) -> str:
    """Returns the `region_behind` field of the cluster status."""
    if (federation := context.meta.view.federation()) is None or federation.own.witness:
        return ""
    if federation.own.state is RegionState.FENCED:
        return "failed over"
    if federation.own.seeding:
        return "not seeded"
    is_catching_up, behind = context.regions.failover.prober.summarize_return(federation)
    return "catching up" if is_catching_up else behind and "possibly outdated"


def explain_pending_bucket(context: AdminContext, bucket: Account) -> str:
    """Explains why a local bucket does not yet match its replicated definition, and what to do."""
    if not bucket.notes.values(LIVE):
        merged = bucket.notes.values(MERGED_INTO)
        return (
            "it is being merged with another bucket"
            if merged
            else "it was deleted in another region and is being deleted here"
        )
    if not context.meta.view.shared_bucket_id(bucket.name):
        return "it is being created here"
    return f"a different bucket has the same name here; run `dwctl region merge-bucket {bucket.name}` to merge them"


def _pause_or_resume(region: Region, *, paused: bool) -> RegionState:
    if region.state not in {RegionState.ACTIVE, RegionState.PAUSED}:
        raise Conflict(
            "federation.state",
            f"region {region.name} is {region.state.name.lower()}",
            hint="only an active region can be paused, and only a paused region can be resumed",
        )
    return RegionState.PAUSED if paused else RegionState.ACTIVE
