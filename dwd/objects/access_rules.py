"""What the documents of buckets say on access, read once for as long as they stay what they are."""

from __future__ import annotations

from collections.abc import Mapping

from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.objects.access.decide import BucketRules
from dwd.objects.access.stored_format import KINDS, bucket_rules
from dwd.objects.settings import MINIO_COMPATIBLE
from dwd.runtime.turns import in_turns

REMEMBERED_MAX = 1_000
"""The most buckets that are cached. Beyond that, all are read again."""


class Rules:
    """One a node.

    Hazard: anonymous callers are admitted by the local control state alone, so that has to be fresh.
    """

    def __init__(self, meta: MetaClient) -> None:
        self._meta = meta
        self._known: dict[str, tuple[str, Mapping[str, bytes], BucketRules]] = {}

    def documents(self, bucket: str) -> Mapping[str, bytes]:
        return self._meta.view.documents(bucket)

    def is_minio_compatible(self, bucket: str) -> bool:
        """Raises Unavailable if this node has no control state."""
        return MINIO_COMPATIBLE.of(self._meta.view.topology(), bucket=bucket)

    async def of(self, row: BucketRow) -> BucketRules:
        """Raises Unavailable meta.control_stale, Corrupt."""
        freshness = self._meta.freshness
        if not freshness.is_fresh():
            await freshness.ensure()
        documents = self.documents(row.name)
        known = self._known.get(row.name)
        if known is not None and known[0] == row.owner and _same(known[1], documents):
            return known[2]
        rules = await in_turns(bucket_rules(row.name, row.owner, documents))
        if len(self._known) >= REMEMBERED_MAX:
            self._known.clear()
        self._known[row.name] = (row.owner, documents, rules)
        return rules


def _same(one: Mapping[str, bytes], other: Mapping[str, bytes]) -> bool:
    """Whether they say the same on access."""
    return one is other or all(one.get(kind) == other.get(kind) for kind in KINDS)
