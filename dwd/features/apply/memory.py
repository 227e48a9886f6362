"""Remembers which entries came from cluster files, and what is needed to apply a mistaken prune back.

An export has no secrets, and an entry may have been disabled outside the files. So such entries are kept, encrypted,
for some time after a prune.
"""

import json
import zlib
from collections import defaultdict
from collections.abc import Iterable
from functools import partial
from typing import Any

from dwd.api.admin.context import AdminContext
from dwd.api.admin.kinds.handler import Entry, reveal_secret
from dwd.base.frozen import frozen
from dwd.base.units import DAY_MS
from dwd.features.apply.entries import find_format
from dwd.meta.records import Kept, Records

PRUNED_DAYS = 30
PAGES = 32
"""The number of records over which the names of the managed entries are spread."""
_DISABLED_PREFIX = "disabled/"


@frozen
class _Page:
    labels: tuple[str, ...] = ()


@frozen
class _Pruned:
    unix_ms: int
    revocations: int = 0


class Memory:
    """Serves one request, after `load`. An entry's label is SECTION/NAME. Methods raise as `Records` does."""

    def __init__(self, context: AdminContext) -> None:
        self._clock = context.clock
        self._pages = Records("apply.managed", _Page, meta=context.meta, clock=context.clock)
        self._entries = Records("apply.pruned", _Pruned, meta=context.meta, clock=context.clock, ring=context.keyring())
        self._pruned: dict[str, Kept[_Pruned]] = {}
        self.managed: set[str] = set()
        self.expired: set[str] = set()
        """The pruned entries that are due for deletion."""
        self.disabling: set[str] = set()
        """The disabled entries that an unfinished apply was creating again. Each is enabled until its last step."""

    async def load(self) -> None:
        self.managed = {label async for page in self._pages.each() for label in page.value.labels}
        self._pruned = {record.name: record async for record in self._entries.each()}
        oldest = self._clock.unix_ms() - PRUNED_DAYS * DAY_MS
        self.expired = {label for label, record in self._pruned.items() if record.value.unix_ms < oldest}
        names = self._pruned.keys() - self.expired
        self.disabling = {name.removeprefix(_DISABLED_PREFIX) for name in names if name.startswith(_DISABLED_PREFIX)}

    def find_pruned(self, label: str, model: Any) -> Any:
        """Returns the entry as it was before a recent prune, with its secrets, or None."""
        if label not in self._pruned or label in self.expired:
            return None
        # nosemgrep: unbounded-read - the secret is authenticated first, so this cluster compressed it
        return model.model_validate_json(zlib.decompress(self._entries.decrypt_secret(self._pruned[label])))

    def get_revocations(self, label: str) -> int:
        """Returns what `Handler.count_revocations` returned when the entry was pruned."""
        return self._pruned[label].value.revocations

    async def save_pruned(self, label: str, entry: Entry, revocations: int = 0) -> None:
        secrets = {key: reveal_secret(getattr(entry, key)) or None for key in find_format(type(entry)).secrets}
        text = json.dumps(entry.model_dump(mode="json", exclude_defaults=True) | secrets)
        record = _Pruned(unix_ms=self._clock.unix_ms(), revocations=revocations)
        await self._entries.put(label, record, secret=zlib.compress(text.encode()))
        self._pruned.pop(label, None)

    async def forget_pruned(self, labels: Iterable[str]) -> None:
        """Deletes these pruned entries and the expired ones, except those that this request has saved."""
        for label in self._pruned.keys() & {*labels, *self.expired}:
            await self._entries.remove(label)

    async def start_disabling(self, labels: set[str]) -> None:
        for label in labels - self.disabling:
            await self._entries.put(_DISABLED_PREFIX + label, _Pruned(unix_ms=self._clock.unix_ms()))
        self.disabling |= labels

    async def finish_disabling(self, labels: set[str]) -> None:
        for label in labels & self.disabling:
            await self._entries.remove(_DISABLED_PREFIX + label)

    async def set_managed(self, labels: set[str], *, is_managed: bool) -> None:
        by_page = defaultdict[str, set[str]](set)
        for label in labels - self.managed if is_managed else labels & self.managed:
            by_page[str(zlib.crc32(label.encode()) % PAGES)].add(label)
        for page, changed in by_page.items():
            await self._pages.update(page, partial(_change_page, labels=changed, is_managed=is_managed))


def _change_page(page: _Page | None, *, labels: set[str], is_managed: bool) -> _Page:
    stored = set(page.labels if page else ())
    return _Page(labels=tuple(sorted(stored | labels if is_managed else stored - labels)))
