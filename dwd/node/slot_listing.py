"""What `dwd slot list` shows. It only reads files, so it works whatever else is broken."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.base.units import counted
from dwd.config.settings import Settings
from dwd.node.paths import paths_of
from dwd.runtime.processes import lock_holder
from dwd.slots.core.stint import Standing, Stint
from dwd.slots.link import ActiveLink
from dwd.slots.pruning import way_back
from dwd.slots.shelf import Shelf, Slot


@dataclass(frozen=True, slots=True, kw_only=True)
class Listing:
    shelf: Shelf
    stint: Stint | None
    pid: int | None
    """The daemon that holds the node's data."""

    def document(self) -> dict[str, object]:
        stint = self.stint or Stint(release="")
        return {
            "active": stint.release,
            "previous": stint.previous,
            "on_probation": stint.standing is Standing.PROBATION,
            "crashes": stint.crashes,
            "went_back": stint.went_back,
            "pid": self.pid,
            "slots": [
                {"release": str(slot.release), "path": str(slot.path), "origin": _origin(slot)} for slot in self._slots
            ],
        }

    def text(self) -> str:
        lines = [f"{slot.release!s:<10} {self._role(slot):<22} {_origin(slot)}" for slot in self._slots]
        lines = lines or [f"{self.shelf.root} holds no slot"]
        lines.append(f"the daemon runs as process {self.pid}" if self.pid else "no daemon runs")
        if self.stint is not None and self.stint.crashes:
            lines.append(f"it ended unasked {counted(self.stint.crashes, 'time')} since the last switch")
        if self.stint is not None and self.stint.went_back:
            lines.append(f"the node went back by itself: {self.stint.went_back}")
        return "\n".join(lines)

    @property
    def _slots(self) -> list[Slot]:
        return [self.shelf.place(release) for release in self.shelf.releases()]

    def _role(self, slot: Slot) -> str:
        if self.stint is not None and self.stint.release == str(slot.release):
            return "active, on probation" if self.stint.standing is Standing.PROBATION else "active"
        return "the way back" if slot.release == way_back(self.stint) else "installed"


def listing_of(settings: Settings, shelf: Shelf) -> Listing:
    paths = paths_of(settings)
    return Listing(shelf=shelf, stint=ActiveLink(paths.slot, shelf).read(), pid=lock_holder(paths.lock))


def _origin(slot: Slot) -> str:
    if (origin := slot.origin()) is None:
        return f"adopted from {slot.path.readlink()}" if slot.path.is_symlink() else "put here by a package or by hand"
    return f"signed by {origin.signer}" + (f", with the libraries of {origin.libraries}" if origin.libraries else "")
