"""Plans the admin API calls that change a bucket from its current configuration to the wanted one.

Invariant: even if the calls stop partway, a policy or ACL is public only if the current or the wanted configuration
makes it public.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from dwd.api.admin.kinds.handler import Call, reveal_secret
from dwd.api.admin.profiles import parse_policy
from dwd.base.cluster_file.s3_documents import format_object_lock, format_versioning
from dwd.base.policy import AUTO, Policy, tier_name
from dwd.base.seen import ANYTHING, hash_seen
from dwd.features.apply.buckets.documents import format_json, format_tags
from dwd.features.apply.buckets.model import BLOCKS, COMPRESSIONS, Bucket, ObjectRules
from dwd.objects.access.public import PublicAccessBlock
from dwd.objects.access.stored_format import encode_access_block

PLACEMENT = ("profile", "tier", "criticality", "allow_fallback")
CREATE = "Admin/CreateBucket"


def build_policy(entry: Bucket) -> Policy:
    """Returns the entry's placement policy. Raises InvalidArgument."""
    return parse_policy(
        profile=entry.profile or "", tier=entry.tier, criticality=entry.criticality, allow_fallback=entry.allow_fallback
    )


def list_job_arguments(bucket: str, policy: Policy) -> dict[str, str]:
    """Returns the arguments of the `bucket.profile` job that gives the bucket this placement policy."""
    return {
        "bucket": bucket,
        "profile": policy.profile or AUTO,
        "criticality": policy.criticality.name.lower(),
        "fallback": "yes" if policy.allow_fallback else "no",
        "convert": "yes",
        **({"tier": tier_name(policy.tier)} if policy.tier else {}),
    }


class BucketChange:
    """The difference between a bucket's current and wanted entries. Both must be normalized."""

    def __init__(self, name: str, wanted: Bucket, current: Bucket | None) -> None:
        self.name, self.wanted, self.current, self.is_new = name, wanted, current or Bucket(), current is None

    def differs(self, *keys: str) -> bool:
        return any(getattr(self.wanted, key) != getattr(self.current, key) for key in keys)

    @property
    def changes_owner(self) -> bool:
        return not self.is_new and self.differs("owner")

    def was_blocked(self, setting: str) -> bool:
        """Returns whether a public access block setting is on before the change. New buckets count as fully blocked."""
        return self.is_new or self.current.has_access_block(setting)

    def list_calls(
        self, seen: Mapping[str, str], *, public_policy: bool, public_acl: bool, states_block: bool
    ) -> Iterator[Call]:
        """Yields the admin API calls that make the change.

        `seen` has the digests of the current access settings. `public_policy` and `public_acl` say whether the change
        sets a public policy or a public ACL, and `states_block` whether the file has `block_public_access`.
        """
        wanted = self.wanted
        at_rest = {
            "name": self.name,
            "compression": COMPRESSIONS.index(wanted.compression) if wanted.compression else None,
            "encryption": {None: "", True: "on", False: "off"}[wanted.encryption],
            "named_key": wanted.named_key,
        }
        if self.is_new:
            yield Call(CREATE, at_rest | _pick_fields(wanted, "owner", *PLACEMENT))
        elif self.differs("compression", "encryption", "named_key"):
            yield Call("Keys/SetBucketAtRest", at_rest)
        if wanted.owner and (self.changes_owner or self.differs("owner_grant")):
            fields = {"bucket": self.name, "owner": wanted.owner, "without_grant": not wanted.owner_grant}
            yield Call("Admin/SetBucketOwner", fields)
        yield from self._plan_document_calls()
        yield from self._plan_limit_calls()
        yield from self._plan_replication_calls()
        yield from self._plan_access_calls(
            seen, public_policy=public_policy, public_acl=public_acl, states_block=states_block
        )
        if not self.is_new and self.differs(*PLACEMENT):
            arguments = list_job_arguments(self.name, build_policy(wanted))
            yield Call("Jobs/StartJob", {"kind": "bucket.profile", "arguments": arguments})

    def _plan_document_calls(self) -> Iterator[Call]:
        """Yields the calls that change the bucket's S3 configuration documents, such as lifecycle and CORS.

        Versioning is enabled before the lifecycle rules change, and suspended only afterward. So rules that were
        written for a versioned bucket never delete objects while versioning is off.
        """
        wanted = self.wanted
        if self.differs("versioning") and wanted.versioning == "enabled":
            yield self._make_document_call("versioning", format_versioning(wanted.versioning))
        if self.differs("object_lock") and (lock := wanted.object_lock):
            yield self._make_document_call(
                "object-lock", format_object_lock(lock.mode, days=lock.days, years=lock.years)
            )
        if self.differs("lifecycle"):
            size = self.current.lifecycle.TransitionDefaultMinimumObjectSize if self.current.lifecycle else ""
            if wanted.lifecycle and wanted.lifecycle.TransitionDefaultMinimumObjectSize != size:
                yield self._make_setting_call("lifecycle")
            else:
                yield self._make_document_call("lifecycle", wanted.lifecycle.to_xml() if wanted.lifecycle else "")
        if self.differs("versioning") and wanted.versioning == "suspended":
            yield self._make_document_call("versioning", format_versioning(wanted.versioning))
        if self.differs("cors"):
            yield self._make_document_call("cors", wanted.cors.to_xml() if wanted.cors else "")
        if self.differs("tags"):
            yield self._make_document_call("tagging", format_tags(wanted.tags) if wanted.tags else "")
        yield from map(self._make_setting_call, filter(self.differs, ("encryption_options", "website", "logging")))
        if self.differs("notifications", "notification_paths"):
            yield self._make_setting_call("notifications", notification_paths=reveal_secret(wanted.notification_paths))

    def _plan_limit_calls(self) -> Iterator[Call]:
        for key in filter(self.differs, ("quota", "quota_all_regions")):
            holder = {"holder": "bucket", "name": self.name, "all_regions": key != "quota"}
            yield Call("Lifecycle/SetQuota", holder | dict(getattr(self.wanted, key) or {}))
        if self.differs("rules"):
            rules = dict(self.wanted.rules or ObjectRules())
            rules["schema"] = format_json(rules.pop("json_schema"))
            unset = [key.replace("_", "-") for key in rules]
            yield Call("Validation/SetBucketRules", {"bucket": self.name, "rules": rules, "unset": unset})

    def _plan_replication_calls(self) -> Iterator[Call]:
        wanted, current = self.wanted.replication, self.current.replication
        keys = ("consistency", "rpo_seconds", "rpo_guard", "read_through", "redirect")
        fields = {key: value for key, value in _pick_fields(wanted, *keys).items() if value != getattr(current, key)}
        if (wanted.regions, wanted.rules) != (current.regions, current.rules):
            if wanted.rules:
                yield self._make_setting_call("replication")
            else:
                fields |= {"regions": wanted.regions, "everywhere": not wanted.regions}
        if fields:
            yield Call("BucketRegions/SetBucketRegions", {"bucket": self.name, **fields})
        conflicts = _pick_fields(wanted, "strategy", "hook", "conflict_keep_days")
        if conflicts != _pick_fields(current, *conflicts):
            conflicts["keep_days"] = conflicts.pop("conflict_keep_days")
            yield Call("Conflicts/SetConflictStrategy", {"bucket": self.name, **conflicts})

    def _plan_access_calls(
        self, seen: Mapping[str, str], *, public_policy: bool, public_acl: bool, states_block: bool
    ) -> Iterator[Call]:
        """Yields the calls for ownership, the ACL, the policy and the public access block.

        The calls may first set a temporary public access block. That lets a public policy or ACL be stored without
        taking effect.
        """
        wanted, lifted, added = self.wanted, set(), set()
        for is_public, refuses, disables in (
            (public_policy, "block_public_policy", "restrict_public_buckets"),
            (public_acl, "block_public_acls", "ignore_public_acls"),
        ):
            if is_public and self.was_blocked(refuses):
                lifted.add(refuses)
            if is_public and wanted.has_access_block(disables) and not self.was_blocked(disables):
                added.add(disables)
        has_interim = bool(lifted or added) and wanted.block_public_access is not None
        seen_block = seen.get("block_public_access", ANYTHING)
        if has_interim:
            interim = {*filter(self.was_blocked, BLOCKS), *added} - lifted
            yield self._make_setting_call("block_public_access", seen_block, block_public_access=sorted(interim))
            seen_block = hash_seen(encode_access_block(PublicAccessBlock(**dict.fromkeys(interim, True))))
        for key in filter(self.differs, ("acl", "ownership") if wanted.acl is None else ("ownership", "acl")):
            yield self._make_setting_call(key, seen.get(key, ANYTHING))
        if self.differs("policy"):
            fields = {
                "bucket": self.name,
                "document": format_json(wanted.policy),
                "seen_sha256": seen.get("policy", ANYTHING),
                "keep_block": public_policy or states_block or has_interim,
            }
            yield Call("BucketConfiguration/SetBucketPolicy", fields)
        if has_interim or self.differs("block_public_access"):
            yield self._make_setting_call("block_public_access", seen_block)

    def _make_document_call(self, kind: str, document: str) -> Call:
        fields = {"bucket": self.name, "kind": kind, "document": document}
        return Call("BucketConfiguration/SetBucketConfiguration", fields)

    def _make_setting_call(self, key: str, seen: str = "", **overrides: object) -> Call:
        content = {key: None} | self.wanted.model_dump(mode="json", include={key}, exclude_defaults=True) | overrides
        fields = {"bucket": self.name, "name": key, "content": format_json(content), "seen_sha256": seen}
        return Call("ClusterFile/SetBucketSetting", fields)


def _pick_fields(entry: object, *keys: str) -> dict[str, Any]:
    return {key: getattr(entry, key) for key in keys}
