"""Reads the buckets' configuration, and plans the changes that a cluster configuration file requires.

Reading uses only this node's replica of the control Raft group, and queries no metadata shard.

A bucket's entry is validated before any change is made. Every check raises InvalidArgument.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import asdict, replace
from functools import lru_cache, partial
from typing import Any

from dwd.api.admin.bucket_owner import list_consequences
from dwd.api.admin.context import AdminContext
from dwd.api.admin.kinds.fields import attribute_errors_to
from dwd.api.admin.kinds.handler import Call, Handler, InvalidField, Reference, reveal_secret
from dwd.api.admin.name_reuse import is_unused
from dwd.api.admin.points import SYSTEM_BUCKETS
from dwd.api.admin.rpc.bucket_regions import RPO_SECONDS_MIN
from dwd.api.s3.rpc.bucket_configuration import BYTES_MAX
from dwd.base.cluster_file.s3_documents import S3Document
from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.notifications import KIND as NOTIFICATION
from dwd.base.policy import AUTO, tier_name
from dwd.base.replication import REPLICATION, Consistency, Replication, RpoGuard, Strategy
from dwd.base.strong_buckets import strong_unsupported_error
from dwd.base.work import run_to_completion
from dwd.blocks.placement.goals import GOAL
from dwd.features.apply.buckets.calls import PLACEMENT, BucketChange, build_policy
from dwd.features.apply.buckets.documents import CODECS, build_acl, decode_notifications, encode_notifications
from dwd.features.apply.buckets.model import BLOCKS, COMPRESSIONS, Bucket, BucketQuota, BucketReplication
from dwd.features.apply.planner import iter_yielding
from dwd.meta.core.control.commands import Holder
from dwd.meta.core.control.documents import DOCUMENT_BYTES_MAX
from dwd.meta.core.control.iam.entities import STS_USER
from dwd.meta.core.control.rows import BucketRow, Encryption
from dwd.meta.usage import iter_bucket_usage
from dwd.objects.access.acl import Canned, canned_acl, is_public
from dwd.objects.access.deleted_names import remove_grants
from dwd.objects.access.document import read_policy
from dwd.objects.access.owner_grant import is_owner_granted
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.principals import ROLE
from dwd.objects.access.public import is_public_policy
from dwd.objects.access.stored_format import (
    ACL,
    POLICY,
    hash_access_settings,
    read_public_access_block,
    stored_ownership,
)
from dwd.objects.core.content_rules import decode_rules
from dwd.objects.core.content_validator import build_validator
from dwd.objects.core.names import NEW_BUCKET_NAME
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.objects.iam.stored_policies import read_policy_to_store
from dwd.objects.replication import validate_data_regions
from dwd.objects.settings import CLASSIC_BUCKETS
from dwd.runtime.turns import run_in_steps

_KEPT = {*Bucket.never_reset, "notification_paths"}
_NEVER_EMPTY = ("owner", "profile", "compression", "encryption", "ownership", "block_public_access")
_CACHED_MAX = 256
_RULE_LISTS = {"lifecycle": "Rules", "cors": "CORSRules"}
_RULES_SEARCHED_MAX = 1_000


class BucketHandler(Handler[Bucket]):
    model = Bucket
    read_method = "BucketConfiguration/GetBucketConfiguration"

    def __init__(self, context: AdminContext) -> None:
        super().__init__(context)
        self._decode = lru_cache(_CACHED_MAX)(_decode_document)  # many buckets have the same rules
        self._encode_rules = lru_cache(_CACHED_MAX)(_encode_document)
        self._stated_blocks: set[str] = set()
        """The buckets for which the file sets `block_public_access` explicitly."""
        self._read_documents: dict[str, Mapping[str, bytes]] = {}

    async def read(self) -> dict[str, Bucket]:
        system = await SYSTEM_BUCKETS.load_active(self.context)
        rows = (
            row
            for page in self.view.bucket_pages()
            for row in page
            if not any(is_system(self.view, row.name) for is_system in system)
        )
        return {row.name: self._read_entry(row) async for row in iter_yielding(rows)}

    def normalize(self, name: str, wanted: Bucket, current: Bucket | None) -> Bucket:
        if wanted == current:
            return wanted
        given = wanted.model_fields_set - {key for key in _NEVER_EMPTY if getattr(wanted, key) in {None, ""}}
        if "block_public_access" in given:
            self._stated_blocks.add(name)
        fields = {key: getattr(current, key) for key in _KEPT - given} if current else {}
        fields |= _normalize_fields(wanted, given)
        for key in CODECS:
            if (value := getattr(wanted, key)) is not None and value != getattr(current, key, None):
                encode = self._encode_rules if isinstance(value, S3Document) else _encode_document
                fields[key] = self._decode(key, encode(key, value))
        owner = wanted.owner or fields.get("owner")
        if current and owner != current.owner:
            fields["owner_grant"] = wanted.owner_grant
        if wanted.acl and owner and build_acl(wanted.acl) == canned_acl(Canned.PRIVATE, owner, owner):
            fields["acl"] = None
        path_ids = {line.strip().partition("=/")[0] for line in reveal_secret(wanted.notification_paths).splitlines()}
        if path_ids - {"", *(rule.id for rule in wanted.notifications or ())}:
            self.warnings.append(f"buckets/{name}: notification_paths has an ID that no notification has")
        wanted = super().normalize(name, wanted.model_copy(update=fields), current)
        if wanted.notifications is None and wanted.notification_paths is None:
            return wanted
        return wanted.model_copy(update=decode_notifications(encode_notifications(wanted)))

    def list_kept_fields(self, name: str, given: Bucket, normalized: Bucket) -> list[str]:
        """Returns the fields that were set after an export. Other entries imply nothing about the fields they omit.

        An exported entry states every field that all buckets have, and omits only defaults.
        """
        stated = given.model_fields_set
        if not stated.issuperset(_NEVER_EMPTY):
            return []
        omitted = _KEPT - stated - _normalize_fields(given, stated).keys() - {"notification_paths"}
        if kept := sorted(key for key in omitted if getattr(given, key) != getattr(normalized, key)):
            self.warnings.append(f"buckets/{name} keeps what the file omits, even with --prune: {', '.join(kept)}")
        return kept

    async def plan_put(self, name: str, wanted: Bucket, current: Bucket | None) -> list[Call]:
        change, public_policy = BucketChange(name, wanted, current), False
        if current is None and self.view.bucket(name):
            raise InvalidArgument("config.invalid", "the cluster manages this bucket", hint="remove it from the file")
        if not (wanted.owner or wanted.owner_grant):
            raise InvalidArgument("config.invalid", "`owner_grant: false` needs an owner", hint="add `owner`")
        check_storage(self.context, change)
        check_regions(self.context, change)
        if change.changes_owner:
            notes = list_consequences(self.view, name, change.current.owner or "", wanted.owner or "")
            self.warnings += [f"buckets/{name} changes its owner: {note}" for note in notes]
        if current and (dropped := self._list_regions(current) - self._list_regions(wanted)):
            self.losses.append(f"the copies of {name} in {' and '.join(sorted(dropped))}")
        if wanted.rules and change.differs("rules"):
            with attribute_errors_to("rules"):
                await run_in_steps(build_validator(decode_rules(CODECS["rules"].encode(wanted.rules))))
        if wanted.policy is not None and change.differs("policy"):
            with attribute_errors_to("policy"):
                policy = await read_policy_to_store(self.context.meta, CODECS["policy"].encode(wanted.policy), name)
            public_policy = is_public_policy(policy)
        public_acl = change.differs("acl") and is_public(build_acl(wanted.acl or ()))
        flags = {"public_policy": public_policy, "public_acl": public_acl, "states_block": name in self._stated_blocks}
        self.warnings += check_access(self.context, change, **flags)
        return list(change.list_calls(self._hash_current_access(change), **flags))

    def _hash_current_access(self, change: BucketChange) -> dict[str, str]:
        """Returns the digests of the access settings as they were read, except those that earlier calls rewrite."""
        if change.is_new:
            return {}
        documents = self._read_documents[change.name]
        digests = hash_access_settings(documents)
        for kind in documents.keys() & {POLICY, ACL}:
            if change.changes_owner or self._drop_unused_names(kind, documents[kind]) != documents[kind]:
                del digests[kind]
        return digests

    def _drop_unused_names(self, kind: str, document: bytes) -> bytes:
        """Removes the grants that would end if their missing user were created."""
        return remove_grants(kind, document, partial(is_unused, self.view), only_verified=True)

    async def plan_removal(self, name: str, current: Bucket) -> list[Call]:
        """Plans to delete an empty bucket.

        DeleteBucket checks again that the bucket is empty, so objects written after planning are safe.
        """
        if current.replication.consistency is Consistency.STRONG:
            raise strong_unsupported_error(name, "deleting the bucket")
        federation = self.view.federation()
        is_elsewhere = federation is not None and not self.view.replication(name).is_full_replica(federation.own)
        shares = [
            share async for share in iter_bucket_usage(self.context.meta, [name], deadline=self.context.deadline())
        ]
        if is_elsewhere or any(share.objects or share.bytes or share.uploads for share in shares):
            message = f"it is not in the file, but {'other regions store it' if is_elsewhere else 'it holds data'}"
            raise SafetyRefused("config.bucket_has_data", message, hint="add it to the file, or delete it yourself")
        return [Call("Admin/DeleteBucket", {"name": name})]

    def list_references(self, name: str, entry: Bucket) -> Iterator[Reference]:
        if entry.owner and entry.owner != STS_USER:
            yield Reference("owner", "users", entry.owner)
        if entry.named_key:
            yield Reference("named_key", "named_keys", entry.named_key)
        if entry.logging:
            yield Reference("logging", "buckets", entry.logging.bucket)
        if entry.replication.hook:
            yield Reference("replication", "remotes", entry.replication.hook.partition("/")[0])
        for rule in entry.notifications or ():
            yield Reference("notifications", "remotes", rule.remote)
        for grant in build_acl(entry.acl or ()):
            if isinstance(grant.grantee, str) and grant.grantee != entry.owner:
                yield Reference("acl", "users", grant.grantee)
        if entry.policy:
            yield from () if stands_in_for_minio(self.view) else _list_principals(name, entry)

    def _list_regions(self, entry: Bucket) -> set[str]:
        federation, settings = self.view.federation(), Replication(regions=entry.replication.regions)
        members = federation.charter.members() if federation else ()
        return {region.name for region in members if settings.is_stored_in(region)}

    def _read_entry(self, row: BucketRow) -> Bucket:
        self._read_documents[row.name] = self.view.documents(row.name)
        documents = dict(self._read_documents[row.name])
        for kind in documents.keys() & {POLICY, ACL}:
            documents[kind] = self._drop_unused_names(kind, documents[kind])
        block, ownership = read_public_access_block(documents), stored_ownership(documents)
        fields: dict[str, Any] = {
            "owner": row.owner,
            "owner_grant": is_owner_granted(row.owner, documents),
            "profile": row.profile or AUTO,
            "tier": tier_name(row.tier),
            "criticality": row.criticality.name.lower(),
            "allow_fallback": row.allow_fallback,
            "compression": COMPRESSIONS[row.at_rest.compression],
            "encryption": row.at_rest.encryption is not Encryption.OFF,
            "named_key": row.at_rest.named_key,
            "versioning": row.versioning.name.lower(),
            "ownership": ownership.value if ownership else "none",
            "block_public_access": bool(block)
            and _shorten_access_block(tuple(key for key in BLOCKS if getattr(block, key))),
        }
        for key, codec in CODECS.items():
            if codec.kind in documents:
                fields[key] = self._decode(key, documents[codec.kind])
        if NOTIFICATION in documents:
            fields |= decode_notifications(documents[NOTIFICATION])
        for key, read_quota in (("quota", self.view.quota), ("quota_all_regions", self.view.federal_quota)):
            if (quota := read_quota(Holder.BUCKET, row.name)).bytes or quota.objects:
                fields[key] = BucketQuota(bytes=quota.bytes, objects=quota.objects)
        if REPLICATION in documents or self.view.get_strong_config(row.name):
            fields["replication"] = self._read_replication(row.name)
        return Bucket(**fields)

    def _read_replication(self, name: str) -> BucketReplication:
        stored = asdict(self.view.replication(name))
        stored["rules"] = [rule | {"tags": dict(rule["tags"])} for rule in stored["rules"]]
        if self.view.get_strong_config(name):
            stored["consistency"] = Consistency.STRONG
        return BucketReplication(**{key: stored[key] for key in BucketReplication.model_fields})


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
    for key, opens_access, refuses, disables in (
        ("policy", public_policy, "block_public_policy", "restrict_public_buckets"),
        ("acl", public_acl, "block_public_acls", "ignore_public_acls"),
    ):
        may_lift = states_block and (wanted.has_access_block(disables) or change.was_blocked(disables))
        stays_blocked = wanted.has_access_block(refuses) and change.was_blocked(refuses) and not may_lift
        if opens_access and (stays_blocked or (wanted.block_public_access is None and not is_classic)):
            raise InvalidField(
                key,
                "it is public, but public access is blocked",
                hint="remove it, or write `block_public_access: false`",
            )
        if opens_access and wanted.has_access_block(disables):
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


def _shorten_access_block(settings: tuple[str, ...]) -> bool | tuple[str, ...]:
    return settings == BLOCKS or settings


def _encode_document(key: str, value: Any) -> bytes:
    """Returns the field's stored document. Raises InvalidField, which points to the rule if a single one is wrong."""
    try:
        return _encode_whole(key, value)
    except InvalidField:
        list_name = _RULE_LISTS.get(key, "")
        for index, rule in enumerate(getattr(value, list_name, ())[:_RULES_SEARCHED_MAX]):
            with attribute_errors_to(f"{key}.{list_name}.{index}"):
                CODECS[key].encode(value.model_copy(update={list_name: (rule,)}))
        raise


def _encode_whole(key: str, value: Any) -> bytes:
    with attribute_errors_to(key):
        is_too_large = isinstance(value, S3Document) and len(value.to_xml().encode()) > BYTES_MAX.get(
            key, DOCUMENT_BYTES_MAX
        )
        if is_too_large or len(document := CODECS[key].encode(value)) > DOCUMENT_BYTES_MAX:
            raise InvalidArgument("config.invalid", "the value is too large", hint="use fewer or shorter rules")
    return document


def _decode_document(key: str, document: bytes) -> Any:
    return CODECS[key].decode(document) if document else None


def _normalize_fields(wanted: Bucket, given: set[str]) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    if wanted.named_key and "encryption" not in given:
        fields["encryption"] = True
    if wanted.object_lock and "versioning" not in given:
        fields["versioning"] = "enabled"
    if wanted.compression == "zstd":
        fields["compression"] = COMPRESSIONS[1]
    elif wanted.compression and wanted.compression not in COMPRESSIONS:
        raise InvalidField("compression", "invalid value", hint=f"use off, zstd, or zstd:1 to {COMPRESSIONS[-1]}")
    if isinstance(wanted.block_public_access, tuple):
        fields["block_public_access"] = _shorten_access_block(tuple(filter(wanted.has_access_block, BLOCKS)))
    for key in ("quota", "quota_all_regions"):
        if (quota := getattr(wanted, key)) and not (quota.bytes or quota.objects):
            fields[key] = None
    return fields


def _list_principals(name: str, entry: Bucket) -> Iterator[Reference]:
    with suppress(InvalidArgument):  # plan_put reports it
        policy = run_to_completion(read_policy(CODECS["policy"].encode(entry.policy), name))
        for user in policy.list_required_principals():
            yield Reference("policy", "roles" if user.startswith(ROLE) else "users", user.removeprefix(ROLE))
