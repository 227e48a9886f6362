"""Defines the facts that `dwctl doctor` examines. Nodes are identified by name, and times are Unix milliseconds."""

from collections.abc import Mapping
from dataclasses import field
from enum import StrEnum
from typing import Any

from dwd.api.admin.snapshot import Certificate, GroupSnapshot, NodeSnapshot
from dwd.base.frozen import frozen
from dwd.cluster.survival.core.verdict import Outcome
from dwd.features.diagnosis.core.machine import Machine


class Source(StrEnum):
    """A source of facts. Each source can fail independently of the others."""

    STATUS = "status"
    MACHINES = "machines"
    PORTS = "ports"
    DEVICES = "devices"
    WORKERS = "workers"
    CONTROL = "control"
    GOALS = "goals"
    POLICIES = "policies"


@frozen
class Device:
    """An in-service device on a responsive node."""

    id: str
    node: str
    state: str = "active"
    reason: str = ""
    errors: int = 0
    avoided_by: tuple[str, ...] = ()
    """The nodes that avoid this device because it responded slowly."""
    unscrubbed_days: float = 0.0
    """Days since the latest scrub started, or 0 if the device is empty."""
    scrub_period_days: float = 0.0
    """The scrub period of this device, or 0 if its node reports only the common one."""
    path: str = ""
    used_bytes: int = 0
    """The size of the device's live fragments."""
    usable_bytes: int = 0
    """The free space that clients can use."""
    is_rotating: bool = False


@frozen
class Worker:
    node: str
    name: str
    paused: bool = False
    error: str = ""
    """The error from the worker's last run, if it failed."""


@frozen
class Bucket:
    name: str
    profile: str
    survives_devices: int
    shortfall: str = ""
    """Why the cluster cannot give the bucket the configured replication or erasure coding, or "" if it can."""


@frozen
class MissedGoal:
    """A bucket's survival goal (the failures that it must tolerate) that is not met or is at risk."""

    bucket: str
    goal: str
    only_at_risk: bool
    reason: str


@frozen
class SingleLoss:
    """The worst outcome of losing one disk, node, rack or zone. `command` asks `dwctl what-if` about `domain`."""

    level: str
    domain: str
    outcome: Outcome
    reason: str
    command: str


@frozen
class Job:
    """A job that has not ended."""

    id: str
    kind: str
    paused: bool
    blocker: str
    created_ms: int
    updated_ms: int


@frozen
class ClosedPort:
    """A listener of `node` to which the node running the checks could not connect."""

    node: str
    listener: str
    address: str
    error: str


@frozen
class Facts:
    """The input of all checks. `missing` maps each failed or incomplete source to the reason."""

    now_ms: int
    asked: str
    """The node that gathered the facts."""
    nodes: tuple[NodeSnapshot, ...] = ()
    groups: tuple[GroupSnapshot, ...] = ()
    certificates: tuple[Certificate, ...] = ()
    objects: int = 0
    single_losses: tuple[SingleLoss, ...] = ()
    is_redundancy_unknown: bool = False
    """Whether blocks are still being counted in a cluster that is not healthy."""
    has_unreadable_blocks: bool = False
    underprotected_blocks: int = 0
    unconverted_buckets: tuple[str, ...] = ()
    """Buckets in which some blocks have only one copy, although the bucket is configured for redundancy."""
    machines: tuple[Machine, ...] = ()
    closed_ports: tuple[ClosedPort, ...] = ()
    devices: tuple[Device, ...] = ()
    scrub_period_days: float = 0.0
    workers: tuple[Worker, ...] = ()
    buckets: tuple[Bucket, ...] = ()
    missed_goals: tuple[MissedGoal, ...] = ()
    absent_keys: Mapping[tuple[str, str], list[str]] = field(default_factory=dict)
    """The policy condition keys that no request ever carries.

    They are grouped by the kind and name of the entity whose policy uses them, such as ("bucket", "logs").
    """
    jobs: tuple[Job, ...] = ()
    staged_layout_ms: int = 0
    """When the pending data placement layout was staged, or 0 if no layout is waiting for an operator to apply it."""
    layouts_at_limit: tuple[int, ...] = ()
    """The epochs of the layouts in use if no further layout fits, and otherwise none."""
    of_features: Mapping[str, Any] = field(default_factory=dict)
    """The facts that other features gathered, by source name. A source that failed has no entry."""
    regions: tuple[str, ...] = ()
    """The names of all federated regions, including witness regions, which vote but store no data."""
    missing: Mapping[str, str] = field(default_factory=dict)
