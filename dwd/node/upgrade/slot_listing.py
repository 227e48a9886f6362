"""Builds the output of `dwd slot list`, which shows the installed releases.

It only reads files, so it works even if the daemon and the supervisor do not.
"""

from dwd.base.frozen import frozen
from dwd.base.units import counted
from dwd.features.upgrade.slots.cleanup import rollback_target
from dwd.features.upgrade.slots.core.activation import ActivationRecord, ActivationStatus
from dwd.features.upgrade.slots.link import ActiveLink
from dwd.features.upgrade.slots.release_directory import ReleaseDirectory, Slot
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import paths_of
from dwd.runtime.processes import find_lock_holder


@frozen
class Listing:
    release_dir: ReleaseDirectory
    activation: ActivationRecord | None
    pid: int | None
    """The process ID of the daemon that has locked the node's data."""

    def document(self) -> dict[str, object]:
        activation = self.activation or ActivationRecord(release="")
        return {
            "active": activation.release,
            "previous": activation.previous,
            "on_probation": activation.standing is ActivationStatus.PROBATION,
            "crashes": activation.crashes,
            "went_back": activation.went_back,
            "pid": self.pid,
            "slots": [
                {"release": str(slot.release), "path": str(slot.path), "origin": _describe_origin(slot)}
                for slot in self._slots
            ],
        }

    def text(self) -> str:
        lines = [
            f"{slot.release!s:<10} {self._describe_role(slot):<22} {_describe_origin(slot)}" for slot in self._slots
        ]
        lines = lines or [f"no slots in {self.release_dir.root}"]
        lines.append(f"the daemon is running as process {self.pid}" if self.pid else "the daemon is not running")
        if self.activation is not None and self.activation.crashes:
            lines.append(f"it exited unexpectedly {counted(self.activation.crashes, 'time')} since the last switch")
        if self.activation is not None and self.activation.went_back:
            lines.append(f"the node rolled back automatically: {self.activation.went_back}")
        return "\n".join(lines)

    @property
    def _slots(self) -> list[Slot]:
        return [self.release_dir.locate_slot(release) for release in self.release_dir.releases()]

    def _describe_role(self, slot: Slot) -> str:
        if self.activation is not None and self.activation.release == str(slot.release):
            return "active, on probation" if self.activation.standing is ActivationStatus.PROBATION else "active"
        return "rollback target" if slot.release == rollback_target(self.activation) else "installed"


def read_slot_listing(settings: Settings, release_dir: ReleaseDirectory) -> Listing:
    paths = paths_of(settings)
    return Listing(
        release_dir=release_dir, activation=ActiveLink(paths.slot, release_dir).read(), pid=find_lock_holder(paths.lock)
    )


def _describe_origin(slot: Slot) -> str:
    if (origin := slot.read_origin()) is None:
        return (
            f"adopted from {slot.path.readlink()}" if slot.path.is_symlink() else "installed by a package or manually"
        )
    return f"signed by {origin.signer}" + (f", with the libraries of {origin.libraries}" if origin.libraries else "")
