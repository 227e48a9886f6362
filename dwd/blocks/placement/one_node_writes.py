"""Decides whether a bucket of a small store may be written while a new block would not survive one more loss.

This is the case while one of two nodes is off, or one of the only node's two devices. Such a block is stored on what
is left, and marked so that repair adds the second copy.

Invariant: a bucket that demands two copies is never written this way, whatever the setting says.
"""

from enum import Enum, StrEnum

from dwd.base.policy import AUTO, Goal, Policy
from dwd.base.settings.declaration import Level, Setting, Stored
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.settings.keys import Scope
from dwd.base.settings.kinds import OneOf
from dwd.blocks.placement.core.profiles import parse_profile
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceState, NodeStanding

NODES_MAX = 2
"""The most nodes that a layout may have. In a larger one, a node that reaches no other is more likely cut off."""
SCHEME = parse_profile("replica-2")


class Mode(StrEnum):
    OFF = "off"
    AUTO = "auto"
    ON = "on"


class Permission(Enum):
    ALLOWED = "allowed"
    NOT_ENABLED = "not enabled"
    """`ENABLE_COMMAND` would allow it."""
    FORBIDDEN = "forbidden"


ONE_NODE_WRITES = Setting(
    name="blocks.one_node_writes",
    kind=OneOf({mode.value: mode for mode in Mode}),
    default=Mode.AUTO,
    per=Level.BUCKET,
    affects=(
        "Which buckets accept writes while one of two nodes with devices is off, or one of the only node's two "
        "devices. New objects are lost if what is left fails before repair has added their second copy. With on, "
        "these are the buckets that allow a fallback or have the profile auto. With auto, the same holds if two nodes "
        "have an arbiter; otherwise only those that allow a fallback do. Buckets with a survival goal or a compliance "
        "framework never do."
    ),
    portable=False,
)
ENABLE_COMMAND = f"dwctl settings set {ONE_NODE_WRITES.name}={Mode.ON}"


def judge_one_node_writes(bucket: str, policy: Policy, stored: Topology) -> Permission:
    """Returns whether the bucket may be written on one node. `policy` must include its survival goal."""
    if explain_demand(bucket, policy, stored):
        return Permission.FORBIDDEN
    layer = ONE_NODE_WRITES.resolve(stored, Scope(bucket=bucket))
    if layer.value is Mode.ON or (layer.value is Mode.AUTO and (policy.allow_fallback or has_arbiter(stored))):
        return Permission.ALLOWED
    return Permission.FORBIDDEN if layer.level is Level.BUCKET else Permission.NOT_ENABLED


def has_arbiter(topology: Topology) -> bool:
    """Returns whether two nodes with devices have a further node without any, whose purpose is automatic failover.

    A node whose devices are all retired is none: it may only be waiting for a new disk.
    """
    with_devices = {row.node for row in topology.devices if row.state is not DeviceState.RETIRED}
    active = {row.node for row in topology.nodes if row.standing is NodeStanding.ACTIVE}
    return len(with_devices) == NODES_MAX and bool(active - {row.node for row in topology.devices})


def explain_demand(bucket: str, policy: Policy, stored: Stored) -> str:
    """Returns why the bucket demands two copies, as a phrase like "has a survival goal", or an empty string."""
    if enabled_frameworks(stored, bucket):
        return "is under a compliance framework"
    if policy.goal is not Goal.NONE:
        return "has a survival goal"
    return f"has the profile {policy.profile} without a fallback" if has_fixed_profile(policy) else ""


def has_fixed_profile(policy: Policy) -> bool:
    """Returns whether the policy names a profile, and allows no other."""
    return policy.profile not in {"", AUTO} and not policy.allow_fallback
