"""Lists S3 storage classes, and assigns a redundancy profile or a remote tier to a class.

A redundancy profile, such as rs-4-2, says how blocks are stored in the cluster. A remote tier is a location on an
external S3 server (a remote), to which the blocks of the class are moved.
"""

import asyncio

from dwd.api.admin import profiles
from dwd.api.admin.context import AdminContext
from dwd.api.admin.reservations import require_unreserved, reserve_tier
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.base.errors import Busy, Conflict, DwError, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import stamp_ms
from dwd.base.policy import Policy
from dwd.base.units import counted
from dwd.blocks.placement.core.choice import Choice, choose_profile
from dwd.blocks.placement.core.classes import STANDARD, STORAGE_CLASSES, check_class
from dwd.blocks.placement.core.remote_tiers import is_remote_tier, parse_remote_tier
from dwd.blocks.placement.policies import class_policy, class_remote_tier
from dwd.blocks.placement.settings import CLASS_PLACES
from dwd.meta.core.control.commands import SetSetting
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.shard.commands import GetSchemeUse
from dwd.objects.tiering.remote_tiers import name_class_setting

ASK_SECONDS = 5.0
ON_THEIR_WAY_SECONDS = 120
"""The grace period for block transfers that began before a storage class stopped using a remote tier."""


@frozen
class ClassView:
    """A storage class as it applies to a bucket with default settings.

    `profile` is the operator's override, and `depot` is the remote tier; either may be empty. `choice` is the profile
    of blocks that are stored locally, including those not yet moved to the remote tier.
    """

    name: str
    profile: str
    depot: str
    choice: Choice


def storage_classes(context: AdminContext) -> tuple[ClassView, ...]:
    """Describes all storage classes. Raises Unavailable while the cluster has no device layout yet."""
    topology, domains = context.meta.view.topology(), profiles.get_failure_domains(context)
    bucket = Policy(profile=profiles.default_profile(context))
    return tuple(
        ClassView(
            name=name,
            profile=""
            if name == STANDARD or class_remote_tier(name, topology)
            else CLASS_PLACES[name].effective_value(topology) or "",
            depot=topology.setting(class_remote_tier(name, topology)),
            choice=choose_profile(class_policy(name, bucket, topology), domains, profiles.tier(context)),
        )
        for name in STORAGE_CLASSES
    )


async def set_storage_class(context: AdminContext, name: str, profile: str, *, by: str) -> None:
    """Sets a storage class's profile. An empty one restores the default. Raises InvalidArgument."""
    _require_configurable(name)
    await change(context, [parse_edit(CLASS_PLACES[name], profile or None)], by=by)


async def set_remote_tier(context: AdminContext, name: str, text: str, *, by: str, remote_class: str = "") -> None:
    """Assigns a remote tier to a storage class, after a test write, read and delete on that tier.

    `remote_class` is the server's storage class for new blocks. If it is empty, the tier keeps its class.

    Raises InvalidArgument, NotFound for an unknown remote, Conflict if the location overlaps other data, or the test's
    error.
    """
    _require_configurable(name)
    remote_tier = parse_remote_tier(text)
    await require_unreserved(context, reserve_tier(context, remote_tier), str(remote_tier))
    await context.depots.check(remote_tier, deadline=context.deadline())
    if remote_class:
        bucket = await context.remotes.bucket(remote_tier.remote, remote_tier.bucket)
        await bucket.check_storage_class(remote_class, context.depots.object_key(remote_tier, ""))
        await _store_setting(context, name_class_setting(remote_tier.scheme), remote_class)
    await _store_setting(context, remote_tier.scheme, str(remote_tier))
    await change(context, [parse_edit(CLASS_PLACES[name], remote_tier.scheme)], by=by)


async def list_tier_warnings(context: AdminContext, text: str) -> list[str]:
    """Returns a warning if deleting objects frees no space in the remote tier, or if the server does not say."""
    try:
        async with asyncio.timeout(ASK_SECONDS):
            warning = await context.depots.describe_kept_versions(parse_remote_tier(text))
    except DwError, TimeoutError:
        warning = f"cannot tell whether {text} keeps deleted objects; run `dwctl doctor`"
    return [warning] if warning else []


async def require_unused_tiers(context: AdminContext, remote: str) -> tuple[str, ...]:
    """Checks that no tier on the remote is in use, and returns the names of all tiers on that remote.

    Raises Conflict meta.remote_in_use, or Busy if a tier was used so recently that blocks may be in transit.
    """
    topology = await context.meta.read(GetTopology(), deadline=context.deadline())
    remote_tiers = {
        row.name: row
        for row in topology.settings
        if is_remote_tier(row.name) and parse_remote_tier(row.value).remote == remote
    }
    for scheme, row in remote_tiers.items():
        used_by = [name for name in STORAGE_CLASSES if class_remote_tier(name, topology) == scheme]
        if used_by:
            raise Conflict(
                "meta.remote_in_use",
                f"storage class {used_by[0]} stores its blocks at {row.value}",
                hint=f"change the storage class first: `dwctl storage-class set {used_by[0]} default`",
            )
        use = [
            await context.meta.read_group(group, GetSchemeUse(scheme=scheme), deadline=context.deadline())
            for group in context.meta.shards()
        ]
        live, garbage = sum(shard.blocks for shard in use), sum(shard.given_up for shard in use)
        if live or garbage:
            raise Conflict(
                "meta.remote_in_use",
                f"{row.value} still stores {counted(live, 'block', commas=True)} in use and "
                f"{counted(garbage, 'block', commas=True)} pending deletion",
                hint=(
                    "run `dwctl bucket set-profile BUCKET PROFILE` to move a bucket's blocks back, and `dwctl trash "
                    "purge BUCKET` for a deleted bucket; deletion takes a minute"
                ),
            )
        if context.clock.unix_ms() - stamp_ms(row.changed) < ON_THEIR_WAY_SECONDS * 1_000:
            raise Busy("meta.remote_in_use", f"blocks may still be in transit to {row.value}", hint="wait two minutes")
    return tuple(remote_tiers)


async def forget_tiers(context: AdminContext, remote_tiers: tuple[str, ...]) -> None:
    """Deletes the settings that define these remote tiers, after their remote was removed."""
    for scheme in remote_tiers:
        await _store_setting(context, name_class_setting(scheme), "")
        await _store_setting(context, scheme, "")


def _require_configurable(name: str) -> None:
    if check_class(name) == STANDARD:
        raise InvalidArgument(
            "storage_class.standard",
            "objects in the standard storage class always use their bucket's profile",
            hint="see `dwctl bucket set-profile` and `dwctl profile`",
        )


async def _store_setting(context: AdminContext, name: str, value: str) -> None:
    await context.meta.control(SetSetting(name=name, value=value), deadline=context.deadline())
