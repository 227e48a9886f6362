"""Decides which blocks to convert to another redundancy scheme, in buckets that use the `auto` profile.

A profile says how a bucket's blocks are replicated or erasure-coded. The `auto` profile chooses this from the devices
that the cluster has, so its choice can change. The rules are in `dwd.blocks.placement.core.conversion`. This module
applies them to the cluster's current state.
"""

from dwd.base.blocks import StoredBlock
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId
from dwd.base.policy import Policy
from dwd.base.settings.declaration import TIER
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.placement.core.choice import choose_profile, describe_shortfall
from dwd.blocks.placement.core.conversion import choose_cheaper_profile, choose_required_profile, is_auto
from dwd.blocks.placement.core.domains import Domains, compute_tolerance
from dwd.blocks.placement.core.profiles import Profile, parse_scheme
from dwd.blocks.placement.goals import policy_of
from dwd.blocks.placement.policies import class_policy, device_domains
from dwd.blocks.placement.settings import AUTO_CONVERT
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.blocks.store import ErasureBlockStore
from dwd.meta.core.control.rows import NodeStanding
from dwd.meta.core.control.state import Part
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.meta.trash.buckets import is_owned_by_deleted_bucket
from dwd.meta.view import ControlView


@frozen
class Conversion:
    """The redundancy scheme that a block should be converted to.

    If the block already has this scheme, no data is rewritten. The conversion then only clears the `wanted` field of
    the block's metadata row, which names the scheme that the block is waiting for.
    """

    scheme: Profile
    is_required: bool = True
    """False if the conversion only saves space."""
    is_possible: bool = True
    """False while too many devices are down to write the scheme."""


class AutoProfiles:
    """Plans conversions from this node's copy of the cluster-wide state.

    Its methods raise Unavailable while there is no layout, the table that assigns blocks to devices.
    """

    def __init__(self, *, view: ControlView, topology: Topology, store: ErasureBlockStore) -> None:
        self._view, self._topology, self._store = view, topology, store
        self._writable: tuple[int, Domains] | None = None
        self._last_policy: tuple[object, object, str, Policy] = (None, None, "", Policy())

    @property
    def revision(self) -> int:
        """A number that changes whenever the results of this class's methods may have changed."""
        return self._view.revision((Part.TOPOLOGY, Part.BUCKETS))

    def find_stronger_profile(self, bucket: str, stored: Profile) -> Profile | None:
        """Returns the stronger profile to which the bucket's blocks of profile `stored` must be converted, if any.

        This covers only blocks of the standard storage class.
        """
        row, settings, domains = self._view.bucket(bucket), self._view.topology(), self._store.domains()
        if row is None or stored.fragments > domains.devices or not self._is_enabled(bucket):
            return None
        return choose_required_profile(stored, policy_of(row, settings), domains, TIER.effective_value(settings))

    def promises_redundancy(self, bucket: str) -> bool:
        """Returns whether the bucket's new blocks get any redundancy: extra replicas or parity fragments."""
        row, settings = self._view.bucket(bucket), self._view.topology()
        if row is None:
            return False
        return (
            choose_profile(
                policy_of(row, settings), self._store.domains(), TIER.effective_value(settings)
            ).profile.parity
            > 0
        )

    def plan_conversion(self, owned: OwnedBlock) -> Conversion | None:
        """Returns the conversion that the `auto` profile calls for on this block, if any."""
        policy = self._find_auto_policy(owned.bucket, owned.storage_class) or self._find_trash_policy(owned)
        if policy is None:
            return None
        row, settings = owned.stored, self._view.topology()
        stored, domains, tier = parse_scheme(row.profile), self._store.domains(), TIER.effective_value(settings)
        target = required = choose_required_profile(stored, policy, domains, tier)
        if target is None and row.layout_epoch < self._topology.layout().epoch and not row.wanted:
            target = choose_cheaper_profile(stored, policy, domains, tier)
        if target is not None and stored.fragments <= domains.devices and not self._is_enabled(owned.bucket):
            target = None
        scheme = stored if target is None else self._store.choose_scheme(target, row.length)
        if scheme.scheme == row.profile:
            wanted_is_unattainable = row.wanted and describe_shortfall(parse_scheme(row.wanted), domains)
            return Conversion(scheme=stored) if wanted_is_unattainable else None
        if scheme.parity < stored.parity and not self._may_lower_protection(row, scheme):
            return None  # only an operator lowers protection: a lost or read-only device may come back
        return Conversion(scheme=scheme, is_required=required is not None, is_possible=self._can_write(scheme))

    def _find_auto_policy(self, name: str, storage_class: str) -> Policy | None:
        """Returns the policy of the bucket's blocks of this class, if it is `auto`. Scans ask for every row."""
        bucket, settings = self._view.bucket(name), self._view.topology()
        if bucket is None:
            return None
        last_bucket, last_settings, last_class, policy = self._last_policy
        if not (bucket is last_bucket and settings is last_settings and storage_class == last_class):
            policy = class_policy(storage_class, policy_of(bucket, settings), settings)
            self._last_policy = bucket, settings, storage_class, policy
        return policy if is_auto(policy) else None

    def _find_trash_policy(self, owned: OwnedBlock) -> Policy | None:
        """Returns `auto` for a deleted bucket's block that no longer fits the devices. It would hold up a drain."""
        if not is_owned_by_deleted_bucket(self._view, owned):
            return None
        return Policy() if parse_scheme(owned.stored.profile).fragments > self._store.domains().devices else None

    def _is_enabled(self, bucket: str) -> bool:
        return AUTO_CONVERT.effective_value(self._view.topology(), bucket=bucket)

    def _may_lower_protection(self, row: StoredBlock, scheme: Profile) -> bool:
        """Returns whether the block may be converted to the weaker `scheme`.

        It may only if an operator is removing devices that hold its fragments. Going down to one copy is allowed only
        if a whole node is drained or removed, which needs --force. Draining a device is not enough.
        """
        for view in self._topology.devices().values():
            if not view.writable and view.health is not DeviceHealth.LOST and not self._is_leaving(view.device):
                return False  # the layout lacks a read-only device, on which the drain's plan may have counted
        holders = locate_fragments(self._topology, row).values()
        if not scheme.parity and not any(self._is_leaving(device, with_node=True) for device in holders):
            return False
        return sum(map(self._is_leaving, holders)) >= parse_scheme(row.profile).parity - scheme.parity

    def _is_leaving(self, device: DeviceId, *, with_node: bool = False) -> bool:
        """Returns whether an operator is removing the device, or with `with_node`, its whole node."""
        cluster = self._view.topology()
        if (row := cluster.device(device)) is None or (node := cluster.node(row.node)) is None:
            return True
        return node.standing is not NodeStanding.ACTIVE or (row.draining and not with_node)

    def _can_write(self, scheme: Profile) -> bool:
        """Returns whether the devices that are up can hold the scheme as safely as the whole layout could.

        They must tolerate as many node failures and as many zone failures.
        """
        if self._writable is None or self._writable[0] != self.revision:
            views = (self._topology.devices().get(placed.device) for placed in self._topology.layout().devices)
            writable = [view for view in views if view and view.health is DeviceHealth.UP and view.writable]
            self._writable = (self.revision, device_domains(writable))
        up, whole = self._writable[1], self._store.domains()
        now, best = (compute_tolerance(domains, data=scheme.data, parity=scheme.parity) for domains in (up, whole))
        return up.devices >= scheme.fragments and now.nodes >= best.nodes and now.zones >= best.zones
