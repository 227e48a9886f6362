"""Stores the bucket settings that have no method of their own in the admin API."""

from typing import Any

from dwd.api.admin.context import OPERATOR, AdminContext
from dwd.base.errors import InvalidArgument
from dwd.base.notifications import KIND as NOTIFICATION
from dwd.base.replication import Rule
from dwd.features.apply.buckets.documents import CODECS, build_acl, encode_notifications
from dwd.features.apply.buckets.model import BLOCKS, Bucket
from dwd.objects.access.acl import AclSpec, Canned
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.public import PublicAccessBlock
from dwd.objects.core.encryption_options import EncryptionOptions


async def write_setting(context: AdminContext, bucket: str, name: str, entry: Bucket, seen: str) -> None:
    """Stores the field `name` of a bucket's entry. Raises the same errors as the corresponding S3 operation."""
    objects, deadline = context.objects, context.deadline()
    match name if name in entry.model_fields_set else "":
        case "acl":
            acl = AclSpec(canned=Canned.PRIVATE) if entry.acl is None else AclSpec(grants=build_acl(entry.acl))
            await objects.access.set_bucket_acl(OPERATOR, bucket, acl, seen=seen, deadline=deadline)
        case "ownership" if entry.ownership:
            ownership = None if entry.ownership == "none" else Ownership(entry.ownership)
            await objects.access.set_ownership(OPERATOR, bucket, ownership, seen=seen, deadline=deadline)
        case "block_public_access" if entry.block_public_access is not None:
            settings = {setting: entry.has_access_block(setting) for setting in BLOCKS}
            block = None if entry.block_public_access is False else PublicAccessBlock(**settings)
            await objects.access.set_public_access_block(OPERATOR, bucket, block, seen=seen, deadline=deadline)
        case "encryption_options":
            options = EncryptionOptions(**dict(entry.encryption_options or {}))
            await objects.set_bucket_at_rest(OPERATOR, bucket, options=options, deadline=deadline)
        case "replication":
            rules = (
                Rule(**dict[str, Any](rule, tags=tuple(sorted(rule.tags.items())))) for rule in entry.replication.rules
            )
            await objects.set_destinations(OPERATOR, bucket, tuple(rules), keep_copies=False, deadline=deadline)
        case "notifications":
            await objects.set_document(OPERATOR, bucket, NOTIFICATION, encode_notifications(entry), deadline=deadline)
        case "lifecycle" | "logging" | "website":
            codec, value = CODECS[name], getattr(entry, name)
            document = codec.encode(value) if value else b""
            await objects.set_document(OPERATOR, bucket, codec.kind, document, deadline=deadline)
        case _:
            hint = "name a setting that this method lists, and give it a value in the content"
            raise InvalidArgument("config.invalid", f"cannot set {name[:64]!r}", hint=hint)
