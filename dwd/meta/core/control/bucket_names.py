"""Reads little of each bucket, for readers that must cover all buckets and cannot afford to decode each row."""

from dwd.base.policy import Criticality, Policy, Tier
from dwd.base.units import MIB
from dwd.meta.core.control import documents
from dwd.meta.core.tx import Reader

PAGE_DOCUMENTS = 1_000
PAGE_BYTES = MIB


def group_by_policy(reader: Reader) -> dict[Policy, tuple[str, ...]]:
    """Returns the sorted names of the buckets with each storage policy. A bucket's name has no slash."""
    rows = reader.rows(
        "SELECT profile, tier, criticality, allow_fallback, group_concat(name, '/') FROM buckets GROUP BY 1, 2, 3, 4"
    )
    return {
        Policy(
            profile=profile, tier=Tier(tier), criticality=Criticality(criticality), allow_fallback=bool(fallback)
        ): tuple(sorted(names.split("/")))
        for profile, tier, criticality, fallback, names in rows
    }


def list_documents(reader: Reader, after: str) -> tuple[list[tuple[str, str, bytes]], bool]:
    """Returns a page of (bucket, kind, document), and whether more may follow. No bucket spans two pages."""
    if not documents.is_supported(reader):
        return [], False
    rows, size = list[tuple[str, str, bytes]](), 0
    statement = "SELECT bucket, kind, document FROM bucket_documents WHERE bucket > ? ORDER BY bucket LIMIT ?"
    for bucket, kind, document in reader.rows(statement, (after, PAGE_DOCUMENTS + documents.KINDS_MAX)):
        if (len(rows) >= PAGE_DOCUMENTS or size >= PAGE_BYTES) and bucket != rows[-1][0]:
            return rows, True
        rows.append((bucket, kind, document))
        size += len(document)
    return rows, False
