"""Resolves the storage policies of buckets to redundancy profiles, and predicts which data will be re-encoded.

The result depends on the cluster's settings, and on the failure domains of a layout (the table that assigns blocks to
devices). The `auto` profile adapts to those domains, so a new layout can cause blocks to be re-encoded (converted).
"""

from collections.abc import Collection
from dataclasses import replace

from dwd.base.policy import Policy
from dwd.base.settings.declaration import TIER, Stored
from dwd.blocks.placement.core import classes
from dwd.blocks.placement.core.choice import Choice, choose_profile, describe_shortfall
from dwd.blocks.placement.core.conversion import choose_cheaper_profile, choose_required_profile
from dwd.blocks.placement.core.domains import Domains, domains_of
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.losses import Located
from dwd.blocks.placement.core.movement import Load
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.settings import CLASS_PLACES


def class_policy(storage_class: str, bucket: Policy, stored: Stored) -> Policy:
    """Returns the policy for storing a storage class's blocks in this cluster, given the bucket's policy.

    An empty class means STANDARD. A class may be stored in a remote tier (another S3 server). Its blocks then use the
    class's default policy until they are moved there.
    """
    if not storage_class:
        return bucket
    profile = _get_class_setting(storage_class, stored)
    return classes.class_policy(storage_class, bucket, "" if is_remote_tier(profile) else profile)


def class_remote_tier(storage_class: str, stored: Stored) -> str:
    """Returns the scheme name that identifies the storage class's remote tier, or an empty string if it has none."""
    scheme = _get_class_setting(storage_class, stored)
    return scheme if is_remote_tier(scheme) else ""


def choose_for_layout(policy: Policy, layout: Layout, stored: Stored) -> Choice:
    """Resolves the policy to a profile for this layout. Raises InvalidArgument blocks.unknown_profile."""
    return choose_profile(policy, layout_domains(layout), TIER.effective_value(stored))


def predict_conversions(loads: Collection[Load], after: Layout) -> tuple[Load, ...]:
    """Predicts which stored data the `auto` profile will re-encode under the new layout `after`.

    Returns `loads` (stored bytes by profile), with `converted` set to the new profile wherever it changes.
    """
    domains = layout_domains(after)

    def predict(load: Load) -> Load:
        if load.auto is None or (load.is_kept and load.profile.fragments <= domains.devices):
            return load
        arguments = (load.profile, load.auto, domains, load.auto.tier)
        return replace(load, converted=choose_required_profile(*arguments) or choose_cheaper_profile(*arguments))

    return tuple(map(predict, loads))


def predict_drain_conversions(loads: Collection[Load], after: Layout) -> tuple[Load, ...]:
    """Predicts the conversions that draining devices requires, leaving out those that only add parity.

    Adding parity is optional. If there is no space for it, blocks move unchanged and the drain still finishes.
    """
    domains = layout_domains(after)
    return tuple(
        replace(load, converted=None)
        if load.converted
        and load.converted.parity > load.profile.parity
        and not describe_shortfall(load.profile, domains)
        else load
        for load in predict_conversions(loads, after)
    )


def describe_conversions(loads: Collection[Load]) -> tuple[str, ...]:
    """Returns a sentence for each predicted conversion."""
    changes = {(load.profile.scheme, load.converted.scheme) for load in loads if load.converted and load.data_bytes}
    return tuple(f"any {old} blocks of auto buckets are rewritten as {new}" for old, new in sorted(changes))


def layout_domains(layout: Layout) -> Domains:
    """Returns the failure domains of the layout's devices."""
    return device_domains(layout.devices)


def device_domains(devices: Collection[Located]) -> Domains:
    nodes = domains_of((d.zone, d.node) for d in devices)
    racks = domains_of((d.zone, d.rack) for d in devices)
    return replace(nodes, racks=racks.zones) if racks.nodes > len(racks.zones) else nodes


def _get_class_setting(storage_class: str, stored: Stored) -> str:
    setting = CLASS_PLACES.get(storage_class)
    return (setting and setting.effective_value(stored)) or ""
