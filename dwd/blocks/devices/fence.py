"""Makes a device reject writes that use a retired layout.

A layout is a numbered version (epoch) of the table that assigns blocks to devices. A fence is the oldest epoch that
writes may still use. Each metadata shard has a fence too (`FenceLayouts`), and refuses to commit a block that uses an
older layout. The shard's fence is what keeps data readable. The device's fence avoids storing fragments that could
never be committed.

The device's fence is stored in `fence.json` as {"epoch": N}. A damaged file is ignored. The "blocks.fence" worker soon
sets the fence again, from the control group's list of layouts.
"""

import json
from collections.abc import Iterable
from pathlib import Path

import structlog

from dwd.base.errors import Conflict
from dwd.base.ids import LayoutEpoch
from dwd.runtime.files import Files

FENCE_FILE = "fence.json"
_log = structlog.get_logger("dwd.blocks")


class Fence:
    """One device's fence: `epoch` is the oldest layout that writes may use. `load` and `raise_to` do blocking I/O."""

    def __init__(self, files: Files, directory: Path) -> None:
        self.epoch = LayoutEpoch(0)
        self._files = files
        self._path = directory / FENCE_FILE

    def load(self) -> None:
        """Loads the stored epoch, if any. Raises StorageFailed."""
        if not self._files.exists(self._path):
            return
        try:
            self.epoch = max(self.epoch, LayoutEpoch(int(json.loads(self._files.read(self._path))["epoch"])))
        except ValueError, KeyError, TypeError:
            _log.warning(
                "device fence is corrupt; the control group will set it again",
                path=str(self._path),
                hint="check the device",
            )

    def raise_to(self, epoch: LayoutEpoch) -> None:
        """Advances the fence immediately, and returns once that is durable. Raises StorageFailed."""
        self.epoch = max(self.epoch, epoch)
        self._files.write_durably(self._path, json.dumps({"epoch": self.epoch}).encode() + b"\n")

    def check(self, epochs: Iterable[LayoutEpoch]) -> None:
        """Raises Conflict blocks.layout_fenced if any epoch is older than the fence."""
        if min(epochs) < self.epoch:
            raise Conflict("blocks.layout_fenced", f"layout is older than {self.epoch}", fence=self.epoch)
