"""Chooses the bucket whose trash gives way next."""

from collections import Counter
from collections.abc import Sequence

from dwd.base.frozen import frozen

type BucketId = tuple[str, int]
"""The name and the creation of a present or deleted bucket."""


@frozen
class Claim:
    """What the trash of one bucket takes of a disk that is short of space. Quotas of 0 are no limit."""

    bucket: str
    created: int
    owner: str
    weight: int
    size: int
    """The size of its entries, as quotas count it."""
    bucket_quota: int = 0
    owner_quota: int = 0


def choose_claim(claims: Sequence[Claim]) -> Claim:
    """Returns the largest claim of the owner who takes the most.

    One accident cannot delete more than a quota allows. Trash beyond a quota is therefore churn, and goes before all.
    """
    weights, sizes = Counter[str](), Counter[str]()
    for claim in claims:
        weights[claim.owner] += claim.weight
        sizes[claim.owner] += claim.size

    def rank(claim: Claim) -> tuple[bool, int, int]:
        is_churning = 0 < claim.bucket_quota < claim.size or 0 < claim.owner_quota < sizes[claim.owner]
        return is_churning, weights[claim.owner], claim.weight

    return max(claims, key=rank)
