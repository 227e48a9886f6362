"""Reports the lag of the metadata copy that this node keeps on its data devices.

`dwd.node.metadata_copy` maintains that copy.
"""

from dataclasses import dataclass, field

from dwd.base.clock import Clock
from dwd.base.ids import DeviceId
from dwd.runtime.observability.metrics import Audience, gauge

LOSS_SECONDS_MAX = 5.0

SET_ASIDE = gauge(
    "dwd.meta.copy.set_aside",
    "Sets of replicas that this node has set aside with later changes than the cluster was recovered with",
    "{directory}",
    needed_by=Audience.ON_CALL,
)
SET_ASIDE_CHANGES = gauge(
    "dwd.meta.copy.set_aside_changes",
    "Changes that this node has set aside and the cluster lacks; a directory that cannot be counted adds 1",
    "{change}",
    needed_by=Audience.ON_CALL,
)
LAG = gauge(
    "dwd.meta.copy.lag",
    "Time since the metadata copy on the devices was last up to date; 0 if the node keeps none",
    "s",
    needed_by=Audience.ON_CALL,
)


@dataclass(slots=True)
class CopyStatus:
    """The state of the metadata copy. The worker that maintains the copy updates these fields in place."""

    clock: Clock
    complete_at: float | None = None
    """The monotonic time at which the copy was last up to date.

    If there is no copy yet, this is when a copy became necessary. It is None if no copy is needed.
    """
    has_copy: bool = False
    errors: tuple[str, ...] = ()
    committed_at: dict[DeviceId, float] = field(default_factory=dict)
    """For each device with a copy, the monotonic time at which that copy was last up to date."""
    key_partners: dict[DeviceId, frozenset[DeviceId]] = field(default_factory=dict)
    """For each open device, the devices for which it has a share of the key that decrypts the copy."""
    whole_keys: tuple[DeviceId, ...] = ()
    """The devices that have that key whole."""

    def list_share_holders(self) -> list[DeviceId]:
        """Returns the devices with shares of the key, except those that a partner is still waiting for."""
        partners = self.key_partners
        late = {
            other for device, own in partners.items() for other in own if device not in partners.get(other, {device})
        }
        return [device for device, own in partners.items() if own and device not in late]

    def list_current_devices(self) -> list[DeviceId]:
        """Returns the devices from which a restore would lose at most LOSS_SECONDS_MAX of changes."""
        oldest = self.clock.monotonic() - LOSS_SECONDS_MAX
        is_needed = self.complete_at is not None
        return [device for device, at in self.committed_at.items() if is_needed and at >= oldest]

    @property
    def lag_seconds(self) -> float:
        return 0.0 if self.complete_at is None else self.clock.monotonic() - self.complete_at
