"""Commands about how much buckets and users may store."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum

REPLACES_VERSION = 19


class Holder(IntEnum):
    """Whose quota it is."""

    BUCKET = 0
    USER = 1
    """Of all buckets that the user owns, together."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Quota:
    """The most that may be stored, all versions counted; 0: as much as there is room for."""

    bytes: int = 0
    objects: int = 0


NO_QUOTA = Quota()


@dataclass(frozen=True, slots=True, kw_only=True)
class SetQuota:
    """Receipt.existed: there was one. Refused: NotFound; InvalidArgument."""

    holder: Holder
    name: str
    quota: Quota
    all_regions: bool = False
    """It is the quota of the federation, which holds beside that of this region."""
    replaces: Quota | None = None
    """Unless this is the present quota: Conflict meta.quota_changed. It is set from REPLACES_VERSION on."""


QuotaCommand = SetQuota
