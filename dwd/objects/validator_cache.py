"""Caches the content validator of each bucket, from the first write until the rules change."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from dwd.base.ids import Stamp
from dwd.objects.core.content_validator import ContentValidator

KEPT_MAX = 256
DOCUMENTS_AT_ONCE = 4
"""Limits concurrent schema checks, since a parsed document takes ten times its size in memory."""


@dataclass(slots=True)
class ValidatorCache:
    """The content validators of one node."""

    documents: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(DOCUMENTS_AT_ONCE))
    _known: dict[tuple[str, Stamp], ContentValidator] = field(default_factory=dict)

    def known(self, bucket: str, changed: Stamp) -> ContentValidator | None:
        return self._known.get((bucket, changed))

    def keep(self, bucket: str, changed: Stamp, judge: ContentValidator) -> None:
        if len(self._known) >= KEPT_MAX:
            self._known.clear()
        self._known[bucket, changed] = judge
