"""Validates a bucket's entry in a cluster configuration file, so that errors are found before any change is made.

Every check raises InvalidArgument.
"""

from __future__ import annotations

from dataclasses import replace

from dwd.api.admin.context import AdminContext
from dwd.api.admin.kinds.fields import attribute_errors_to
from dwd.api.admin.kinds.handler import InvalidField
from dwd.api.admin.rpc.bucket_regions import RPO_SECONDS_MIN
from dwd.base.policy import AUTO
from dwd.base.replication import RpoGuard, Strategy
from dwd.blocks.placement.goals import GOAL
from dwd.features.apply.buckets.calls import PLACEMENT, BucketChange, build_policy
from dwd.objects.access.ownership import Ownership
from dwd.objects.core.names import NEW_BUCKET_NAME
from dwd.objects.replication import validate_data_regions
from dwd.objects.settings import CLASSIC_BUCKETS


def check_storage(context: AdminContext, change: BucketChange) -> None:
    wanted, current = change.wanted, change.current
    if change.is_new:
        NEW_BUCKET_NAME.check(change.name)
    with attribute_errors_to("tier"):
        policy = build_policy(wanted)
    if current.tier and not wanted.tier:
        raise InvalidField("tier", "a bucket's own tier cannot be removed", hint="name another tier")
    if change.differs(*PLACEMENT) and policy.profile not in {"", AUTO}:
        with attribute_errors_to("profile"):
            context.regions.objects.blocks.validate(
                replace(policy, goal=GOAL.effective_value(context.meta.view.topology()))
            )
    if wanted.named_key and not wanted.encryption:
        raise InvalidField("encryption", "a named key requires encryption", hint="write true, or `named_key: ''`")
    if wanted.object_lock and wanted.versioning != "enabled":
        raise InvalidField("versioning", "object lock requires versioning", hint="write enabled")
    if wanted.versioning == "off" and change.differs("versioning"):
        raise InvalidField("versioning", "versioning cannot be turned off again", hint="write suspended")
    if current.object_lock and not wanted.object_lock:
        raise InvalidField("object_lock", "object lock cannot be removed", hint="write {} for no default retention")


def check_access(
    context: AdminContext, change: BucketChange, *, public_policy: bool, public_acl: bool, states_block: bool
) -> list[str]:
    """Validates the access settings, and returns warnings.

    An entry may combine a public policy or ACL with a public access block. An existing bucket has both if the block was
    set after the policy or ACL. Exporting such a bucket must produce a valid entry.
    """
    warnings = []
    wanted, is_classic = change.wanted, CLASSIC_BUCKETS.effective_value(context.meta.view.topology())
    if wanted.acl is not None and (
        wanted.ownership == Ownership.ENFORCED.value or not (wanted.ownership or is_classic)
    ):
        raise InvalidField(
            "acl", "the bucket does not allow ACLs", hint="write `ownership: ObjectWriter` or `acl: null`"
        )
    for key, is_public, refuses, disables in (
        ("policy", public_policy, "block_public_policy", "restrict_public_buckets"),
        ("acl", public_acl, "block_public_acls", "ignore_public_acls"),
    ):
        may_lift = states_block and (wanted.has_access_block(disables) or change.was_blocked(disables))
        stays_blocked = wanted.has_access_block(refuses) and change.was_blocked(refuses) and not may_lift
        if is_public and (stays_blocked or (wanted.block_public_access is None and not is_classic)):
            raise InvalidField(
                key,
                "it is public, but public access is blocked",
                hint="remove it, or write `block_public_access: false`",
            )
        if is_public and wanted.has_access_block(disables):
            warnings.append(f"buckets/{change.name} stays private: block_public_access overrides its public {key}")
    return warnings


def check_regions(context: AdminContext, change: BucketChange) -> None:
    federation, wanted, current = context.meta.view.federation(), change.wanted.replication, change.current.replication
    if federation is None:
        for key in filter(change.differs, ("replication", "quota_all_regions")):
            raise InvalidField(key, "this cluster is not in a federation", hint="remove the key, or join one first")
        return
    if (wanted.regions, wanted.rules) != (current.regions, current.rules):
        with attribute_errors_to("replication.regions"):
            validate_data_regions(federation, wanted.regions)
        targets, own = {rule.region for rule in wanted.rules}, federation.own.name
        if targets and (own in targets or set(wanted.regions) != {own, *targets}):
            hint = f"give each other region a rule, and list them with {own} under regions"
            raise InvalidField("replication.rules", "the rules do not match the regions", hint=hint)
    if wanted.rpo_seconds < RPO_SECONDS_MIN and (wanted.rpo_seconds or wanted.rpo_guard is not RpoGuard.OFF):
        raise InvalidField("replication.rpo_seconds", "the RPO is too short", hint=f"use at least {RPO_SECONDS_MIN}")
    if bool(wanted.hook) != (wanted.strategy is Strategy.MERGE):
        raise InvalidField("replication.hook", "a hook belongs to the merge strategy", hint="set both or neither")
    if wanted.redirect and not current.redirect and not any(region.s3_url for region in federation.charter.members()):
        hint = "run `dwctl region set REGION --s3-url URL` first"
        raise InvalidField("replication.redirect", "no region has an S3 URL", hint=hint)
