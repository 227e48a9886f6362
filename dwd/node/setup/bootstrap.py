"""Bootstraps a cluster on its first run.

It creates the Raft groups with this node as their only voter. It then commits the initial state that `dwd init` saved
in an encrypted bootstrap file, and deletes that file. Every step is idempotent.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial

from dwd.base.clock import Clock, Rng
from dwd.base.errors import AlreadyExists, Conflict, InvalidArgument
from dwd.base.ids import CONTROL_GROUP, ID_BITS, GroupId, ReplicaId
from dwd.blocks.placement.settings import DEFAULT_PROFILE
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import AddNode, CreateAccessKey, CreateUser, InitialiseCluster, SetSetting
from dwd.meta.core.control.operators import FOUNDER_SETTING, VERSION, format_founder_setting
from dwd.meta.core.control.presplit import initial_shards
from dwd.meta.core.control.rows import Domain, NodeAddresses
from dwd.meta.core.migrations.commands import BY_FOUNDING
from dwd.meta.core.versions import NEWEST
from dwd.net.pki.identity import Identity
from dwd.node.setup.initialise import Bootstrap
from dwd.objects.iam.stand_in import FIRST_SETTINGS, mark_new_store
from dwd.objects.settings import MINIO_COMPATIBLE
from dwd.raft.core.types import Configuration, Member, MemberRole
from dwd.raft.host.host import Host
from dwd.runtime.config.paths import Paths

BOOTSTRAP_SECONDS = 30.0
FOUNDED_AT_ONCE = 8
"""How many groups are created concurrently. Each waits for a few disk syncs."""


async def create_initial_groups(host: Host, identity: Identity, bootstrap: Bootstrap, rng: Rng) -> None:
    """Creates the control Raft group and the metadata shards, each with this node as its only voter. Idempotent."""
    present = set(host.groups())
    missing = [group for group in _list_initial_groups(bootstrap) if group not in present]
    await _for_each(missing, lambda group: host.bootstrap(group, _make_single_voter_config(identity, rng)))


async def upgrade_group_versions(meta: MetaClient, bootstrap: Bootstrap, clock: Clock) -> None:
    """Upgrades the new Raft groups to the newest version, so that every feature works once the cluster is ready.

    Call it before the workers start. If it is interrupted, the next start continues as for an old store, and `dwctl
    upgrade finalize` takes the last step.
    """

    async def set_version(group: GroupId, version: int) -> None:
        with suppress(Conflict):  # this version is set, but may not be applied here yet
            await meta.set_version(group, version, deadline=clock.monotonic() + BOOTSTRAP_SECONDS, by=BY_FOUNDING)

    async def raise_version(group: GroupId) -> None:
        # Steps that are proposed together share their syncs and commits. One that overtakes another is refused.
        with suppress(InvalidArgument):
            await _for_each(range(meta.version(group) + 1, NEWEST + 1), partial(set_version, group), NEWEST)
        for version in range(meta.version(group) + 1, NEWEST + 1):
            await set_version(group, version)

    await _for_each(_list_initial_groups(bootstrap), raise_version)


def _list_initial_groups(bootstrap: Bootstrap) -> tuple[GroupId, ...]:
    return (CONTROL_GROUP, *(shard.group for shard in initial_shards(bootstrap.shards)))


async def _for_each[T](
    items: Iterable[T], work: Callable[[T], Awaitable[object]], at_once: int = FOUNDED_AT_ONCE
) -> None:
    """Starts `work` for each item in order, a few at a time. Raises the first error after all calls have ended."""
    remaining = iter(items)

    async def work_through_items() -> None:
        for item in remaining:
            await work(item)

    outcomes = await asyncio.gather(*(work_through_items() for _ in range(at_once)), return_exceptions=True)
    for outcome in outcomes:
        if outcome is not None:
            raise outcome


def _make_single_voter_config(identity: Identity, rng: Rng) -> Configuration:
    replica = ReplicaId(rng.bits(ID_BITS) | 1)
    return Configuration(members=(Member(node=identity.node_id, replica=replica, role=MemberRole.VOTER),))


async def propose_cluster(
    meta: MetaClient,
    identity: Identity,
    bootstrap: Bootstrap,
    *,
    addresses: NodeAddresses,
    domain: Domain,
    clock: Clock,
    paths: Paths,
) -> None:
    """Commits what `dwd init` created. A user or key left by an interrupted run is not an error."""
    deadline = clock.monotonic() + BOOTSTRAP_SECONDS
    await meta.control(
        InitialiseCluster(
            cluster=identity.cluster_id,
            name=bootstrap.cluster_name,
            authority_certificate=bootstrap.authority_certificate,
            sealed_authority_key=bootstrap.sealed_authority_key,
            keyring_version=bootstrap.keyring_version,
            shards=initial_shards(bootstrap.shards),
        ),
        deadline=deadline,
    )
    # No version is raised before the first node is added, so the upgrade that needs this setting will find it.
    if bootstrap.operator_key:
        founder = format_founder_setting(bootstrap.operator_key, bootstrap.operator_expires_unix_ms)
        await _store_first_operator_setting(meta, SetSetting(name=FOUNDER_SETTING, value=founder), deadline)
    for name, value in FIRST_SETTINGS.items() if bootstrap.as_minio else ():  # an added node follows them at once
        await meta.control(SetSetting(name=name, value=value), deadline=deadline)
    await meta.control(
        AddNode(
            node=identity.node_id,
            name=identity.node_name,
            addresses=addresses,
            domain=domain,
            sealing_key=identity.sealing.public,
            sealed_keyring=bootstrap.sealed_keyring,
            keyring_version=bootstrap.keyring_version,
        ),
        deadline=deadline,
    )
    if bootstrap.minio_compatible:
        await meta.control(SetSetting(name=MINIO_COMPATIBLE.name, value="on"), deadline=deadline)
    if bootstrap.default_profile != DEFAULT_PROFILE.default:
        await meta.control(SetSetting(name=DEFAULT_PROFILE.name, value=bootstrap.default_profile), deadline=deadline)
    for command in (
        CreateUser(name=bootstrap.user, admin=True),
        CreateAccessKey(access_key=bootstrap.access_key, user=bootstrap.user, sealed_secret=bootstrap.sealed_secret),
    ):
        try:
            await meta.control(command, deadline=deadline)
        except AlreadyExists:
            continue
    if bootstrap.as_minio:  # while the file exists, so that an interrupted start cannot leave an ordinary store
        await upgrade_group_versions(meta, bootstrap, clock)
        await mark_new_store(meta, clock, bootstrap.user, deadline=clock.monotonic() + BOOTSTRAP_SECONDS)
    paths.bootstrap.unlink(missing_ok=True)


async def _store_first_operator_setting(meta: MetaClient, setting: SetSetting, deadline: float) -> None:
    """Stores the setting that describes the first operator.

    The control group's upgrade to `VERSION` reads the setting and creates the operator. If an interrupted run
    has already made that upgrade, this function does nothing.
    """
    if meta.version(CONTROL_GROUP) < VERSION:
        await meta.control(setting, deadline=deadline)
