"""Caches each bucket's parsed access rules until its policy, ACL, ownership or public access block changes."""

from collections.abc import Mapping
from dataclasses import replace

from dwd.base.formats.bucket_owners import OWNER_GRANT, OWNERS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.objects.access.decide import BucketRules
from dwd.objects.access.policy import Policy, Statement
from dwd.objects.access.principals import ANONYMOUS
from dwd.objects.access.stored_format import KINDS, POLICY, parse_bucket_rules
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.objects.settings import MINIO_COMPATIBLE
from dwd.runtime.turns import run_in_steps

REMEMBERED_MAX = 1_000
"""The most buckets in the cache. A full cache is cleared."""


class Rules:
    """The cache of bucket access rules. Each node has one.

    Hazard: anonymous callers are authorized only from this node's replica of the control Raft group, which stores the
    rules. A stale replica could grant access that has been revoked, so `load_rules` requires an up-to-date one.
    """

    def __init__(self, meta: MetaClient) -> None:
        self._meta = meta
        self._known: dict[str, tuple[str, Mapping[str, bytes], BucketRules, bool]] = {}

    def documents(self, bucket: str) -> Mapping[str, bytes]:
        return self._meta.view.documents(bucket)

    def is_minio_compatible(self, bucket: str) -> bool:
        """Returns whether the bucket follows MinIO's rules. Raises Unavailable if this node lacks the cluster state."""
        return self._meta.view.bucket_setting(MINIO_COMPATIBLE, bucket)

    def stands_in_for_minio(self) -> bool:
        return stands_in_for_minio(self._meta.view)

    async def load_rules(self, row: BucketRow) -> BucketRules:
        """Returns the bucket's access rules. Raises Unavailable meta.control_stale, or Corrupt."""
        freshness = self._meta.freshness
        if not freshness.is_fresh():
            await freshness.ensure()
        documents = self.documents(row.name)
        cached = self._known.get(row.name)
        as_minio = POLICY in documents and self.is_minio_compatible(row.name)
        if (
            cached is not None
            and cached[0] == row.owner
            and cached[3] == as_minio
            and _has_same_access(cached[1], documents)
        ):
            return cached[2]
        rules = await run_in_steps(
            parse_bucket_rules(row.name, row.owner, documents, as_minio=self.stands_in_for_minio())
        )
        if as_minio and rules.policy is not None:
            rules = replace(rules, policy=Policy(tuple(map(_limit_to_unsigned, rules.policy.statements))))
        if len(self._known) >= REMEMBERED_MAX:
            self._known.clear()
        self._known[row.name] = (row.owner, documents, rules, as_minio)
        return rules


def _limit_to_unsigned(statement: Statement) -> Statement:
    """Restricts an Allow statement for `*` to anonymous requests and explicitly listed users, as MinIO does."""
    named = statement.principals
    if not (statement.allows and named.everyone):
        return statement
    return replace(statement, principals=replace(named, everyone=False, users=named.users | {ANONYMOUS.user}))


def _has_same_access(cached: Mapping[str, bytes], current: Mapping[str, bytes]) -> bool:
    """Returns whether two sets of a bucket's configuration documents agree on everything that controls access."""
    return cached is current or all(cached.get(kind) == current.get(kind) for kind in (*KINDS, OWNERS, OWNER_GRANT))
