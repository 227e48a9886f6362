"""Makes a device reject writes that use a retired layout.

Each shard also has a fence (`FenceLayouts`), which keeps data readable by rejecting new references to a retired layout.
The device's fence prevents writing fragments that no row could ever reference.

The fence is stored in `fence.json` as {"epoch": N}. A damaged file is ignored, because the control group sets the epoch
again.
"""

from __future__ import annotations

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
    """One device's fence. `epoch` is the oldest layout that writes may use. Its file access blocks."""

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
        except (ValueError, KeyError, TypeError):
            _log.warning("device fence is corrupt; the control group will set it again", path=str(self._path))

    def raise_to(self, epoch: LayoutEpoch) -> None:
        """Advances the fence immediately, and returns once that is durable. Raises StorageFailed."""
        self.epoch = max(self.epoch, epoch)
        self._files.write_durably(self._path, json.dumps({"epoch": self.epoch}).encode() + b"\n")

    def check(self, epochs: Iterable[LayoutEpoch]) -> None:
        """Raises Conflict blocks.layout_fenced if any epoch is older than the fence."""
        if min(epochs) < self.epoch:
            raise Conflict("blocks.layout_fenced", f"layout is older than {self.epoch}", fence=self.epoch)
