"""Bundles the services that disaster recovery (DR) needs on one node: for backups, recovery drills and runbooks."""

from collections.abc import Callable
from dataclasses import field
from pathlib import Path

from dwd.api.plugins.registry import CATALOGUE
from dwd.base.clock import Clock
from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, NodeId
from dwd.base.limits import CALL_SECONDS
from dwd.features.backup.core.control_json import Fingerprints
from dwd.features.backup.inspections import Inspections
from dwd.features.context import FeatureContext, per_node
from dwd.meta.client import MetaClient
from dwd.meta.jobs.store import JobStore
from dwd.meta.records import Records
from dwd.net.keys.keyring import Keyring
from dwd.objects.context import Context
from dwd.objects.damaged_versions import DamageScan
from dwd.objects.transfer.remotes import Remotes


def _refuse_damage_scan(**_: object) -> DamageScan:
    raise InvariantViolation("this context cannot examine devices")


@frozen
class DrContext:
    """The node's services that backups, drills and runbooks share."""

    cluster: ClusterId
    node: NodeId
    objects: Context
    ring: Keyring
    remotes: Remotes
    scratch: Path
    """A local directory for temporary data. Whoever needs it creates it."""
    own_directories: tuple[Path, ...] = ()
    """The directories that would be lost together with this node. A backup repository must not be inside them."""
    portable: frozenset[str]
    """The names of the settings that mean the same in another cluster."""
    local: frozenset[str] = frozenset()
    """The names of the settings that apply only to this cluster."""
    jobs: JobStore
    make_damage_scan: Callable[..., DamageScan] = _refuse_damage_scan
    """Takes the keyword arguments of `DamageScan`."""
    inspections: Inspections = field(default_factory=Inspections, compare=False)
    fingerprints: Fingerprints = field(default_factory=Fingerprints, compare=False)

    @property
    def meta(self) -> MetaClient:
        return self.objects.meta

    @property
    def clock(self) -> Clock:
        return self.objects.clock

    def deadline(self, seconds: float = CALL_SECONDS) -> float:
        """Returns a deadline in monotonic time."""
        return self.clock.monotonic() + seconds

    def records[V](self, kind: str, shape: type[V]) -> Records[V]:
        """Returns the store for the control Raft group's records of one kind, such as "backup.policy"."""
        return Records(kind, shape, meta=self.meta, ring=self.ring, clock=self.clock)


@per_node
def dr_context(context: FeatureContext) -> DrContext:
    names = frozenset(name for name, setting in CATALOGUE.items() if setting.portable)
    return DrContext(
        portable=names,
        local=frozenset(CATALOGUE) - names,
        cluster=context.cluster,
        node=context.node,
        objects=context.regions.objects,
        ring=context.keyring(),
        remotes=context.get(Remotes),
        scratch=context.paths.scratch,
        own_directories=(context.paths.data, context.paths.identity, *context.device_paths),
        jobs=context.jobs,
        make_damage_scan=lambda **options: DamageScan(
            context.regions.objects, context.healing.recount, context.topology, **options
        ),
    )
