"""The admin API's BucketConfiguration service, which reads and sets S3's bucket configuration documents."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from dwd.api.s3.core import cors
from dwd.api.s3.core.lifecycle import lifecycle_document, read_lifecycle
from dwd.api.s3.core.object_lock import read_rule
from dwd.api.s3.core.tagging import BUCKET_TAGS_MAX, decode_tags, encode_tags, read_tags, tags_document
from dwd.api.s3.core.versions import read_versioning
from dwd.api.s3.operations.bucket_documents import CORS_BYTES_MAX, LIFECYCLE_BYTES_MAX, TAGGING, TAGGING_BYTES_MAX
from dwd.api.s3.operations.bucket_settings import DOCUMENT_BYTES_MAX
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.seen import require_seen
from dwd.base.versions import LockMode, Versioning
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, SUSPENDED, VERSIONING
from dwd.objects.access.document import read_new_policy
from dwd.objects.access.policy import Policy
from dwd.objects.access.public import is_public_policy
from dwd.objects.access_port import PolicyEdit
from dwd.objects.core import lifecycle_rules, object_lock
from dwd.objects.core.lifecycle_rules import LIFECYCLE
from dwd.objects.documents import MIGRATION
from dwd.objects.ports import Objects
from dwd.objects.values import Caller
from dwd.pb.admin.v1 import bucket_configuration_pb2 as pb
from dwd.pb.admin.v1 import bucket_configuration_pb2_grpc
from dwd.runtime.turns import run_in_steps

CORS = "cors"
BYTES_MAX = {
    VERSIONING: DOCUMENT_BYTES_MAX,
    OBJECT_LOCK: DOCUMENT_BYTES_MAX,
    LIFECYCLE: LIFECYCLE_BYTES_MAX,
    CORS: CORS_BYTES_MAX,
    TAGGING: TAGGING_BYTES_MAX,
    MIGRATION: DOCUMENT_BYTES_MAX,
}
_RULE_FIELDS = {"field", "rule", "allowed"}


class BucketConfigurationServicer(bucket_configuration_pb2_grpc.BucketConfigurationServicer):
    def __init__(self, objects: Objects, caller: Caller, deadline: Callable[[], float]) -> None:
        self._objects, self._caller, self._deadline = objects, caller, deadline

    async def GetBucketConfiguration(
        self, request: pb.GetBucketConfigurationRequest, context: object
    ) -> pb.BucketConfigurationInfo:
        return await self._read_configuration(request.bucket)

    async def SetBucketConfiguration(
        self, request: pb.BucketDocumentRequest, context: object
    ) -> pb.BucketConfigurationInfo:
        stored = await self.encode_document(request)
        replaces = await self._read_if_unchanged(request) if request.seen_sha256 else None
        if stored and request.kind == LIFECYCLE:  # S3 sets `small_objects` with a header
            current = await self._objects.document(self._caller, request.bucket, LIFECYCLE, deadline=self._deadline())
            rules = lifecycle_rules.decode_rules(stored)
            small_objects = lifecycle_rules.decode_rules(current).small_objects if current else rules.small_objects
            stored = lifecycle_rules.encode_rules(replace(rules, small_objects=small_objects))
        await self._objects.set_document(
            self._caller, request.bucket, request.kind, stored, replaces=replaces, deadline=self._deadline()
        )
        return await self._read_configuration(request.bucket)

    async def SetBucketPolicy(self, request: pb.SetBucketPolicyRequest, context: object) -> pb.BucketConfigurationInfo:
        edit = PolicyEdit(
            document=request.document.strip().encode(),
            seen=request.seen_sha256,
            allow_public=request.allow_public,
            seen_block=request.seen_block_sha256,
            keep_block=request.keep_block,
        )
        await self._objects.access.edit_policy(self._caller, request.bucket, edit, deadline=self._deadline())
        return await self._read_configuration(request.bucket)

    async def CheckDocument(self, request: pb.BucketDocumentRequest, context: object) -> pb.CheckDocumentReply:
        """Validates a policy or bucket configuration without storing it."""
        document = request.document.strip().encode()
        try:
            if request.kind in {"policy", "iam-policy"}:
                policy = await self._read_policy(document, request.bucket if request.kind == "policy" else None)
                return pb.CheckDocumentReply(
                    public=request.kind == "policy" and is_public_policy(policy),
                    as_minio=self._objects.stands_in_for_minio(),
                )
            proposed = await _validate_and_encode(request.kind, document)
        except InvalidArgument as error:
            details = ", ".join(f"{name} {value}" for name, value in error.fields.items() if name not in _RULE_FIELDS)
            return pb.CheckDocumentReply(problem=f"{error.message} ({details})" if details else error.message)
        try:
            stored = await self._objects.document(self._caller, request.bucket, request.kind, deadline=self._deadline())
        except NotFound:
            stored = b""
        return pb.CheckDocumentReply(unchanged=stored == proposed)

    async def encode_document(self, request: pb.BucketDocumentRequest) -> bytes:
        """Returns the stored form of the request's document. Raises InvalidArgument."""
        return await _validate_and_encode(request.kind, request.document.strip().encode())

    async def _read_policy(self, document: bytes, bucket: str | None) -> Policy:
        return await run_in_steps(read_new_policy(document, bucket, as_minio=self._objects.stands_in_for_minio()))

    async def _read_if_unchanged(self, request: pb.BucketDocumentRequest) -> bytes:
        """Returns the stored document. Raises Conflict if it has changed since the client read it."""
        if request.kind not in {LIFECYCLE, CORS, TAGGING}:
            raise InvalidArgument("bucket.kind", "seen_sha256 applies only to rules and tags", hint="omit it")
        stored = await self._objects.document(self._caller, request.bucket, request.kind, deadline=self._deadline())
        require_seen(await _render_xml(request.kind, stored), request.seen_sha256, f"the {request.kind} configuration")
        return stored

    async def _read_configuration(self, bucket: str) -> pb.BucketConfigurationInfo:
        async def read_stored(kind: str) -> bytes:
            return await self._objects.document(self._caller, bucket, kind, deadline=self._deadline())

        versioning = {ENABLED: "enabled", SUSPENDED: "suspended"}.get(await read_stored(VERSIONING), "off")
        rule = object_lock.decode_rule(await read_stored(OBJECT_LOCK))
        info = pb.BucketConfigurationInfo(bucket=bucket, versioning=versioning, object_lock=rule is not None)
        if rule is not None and rule.mode is not LockMode.NONE:
            info.retention_mode, info.retention_days = rule.mode.name.lower(), rule.days
        digests = await self._objects.access.hash_settings(bucket, deadline=self._deadline())
        info.policy_sha256, info.block_sha256 = digests["policy"], digests["block_public_access"]
        info.migration = (await read_stored(MIGRATION)).decode()
        for kind in (LIFECYCLE, CORS, TAGGING):
            setattr(info, kind, (await _render_xml(kind, await read_stored(kind))).decode())
        with suppress(NotFound):
            policy = await self._objects.access.policy(self._caller, bucket, deadline=self._deadline())
            info.policy = policy.decode(errors="replace")
        return info


async def _render_xml(kind: str, stored: bytes) -> bytes:
    if not stored:
        return b""
    if kind == LIFECYCLE:
        return await run_in_steps(lifecycle_document(lifecycle_rules.decode_rules(stored)))
    return cors.rules_document(cors.decode_rules(stored)) if kind == CORS else tags_document(decode_tags(stored))


async def _validate_and_encode(kind: str, document: bytes) -> bytes:
    """Validates an XML document and converts it to its stored form. Raises InvalidArgument."""
    if kind not in BYTES_MAX:
        raise InvalidArgument("bucket.kind", f"unknown kind {kind[:32]!r}", hint=f"use one of {', '.join(BYTES_MAX)}")
    if len(document) > BYTES_MAX[kind]:
        raise InvalidArgument("bucket.document", f"the document is larger than {BYTES_MAX[kind]:,} bytes")
    try:
        return await _encode_document(kind, document)
    except InvalidArgument as error:
        if error.code != "s3.malformed_xml":  # which REST takes for a body that is too large
            raise
        hint = f"use the XML of S3's {kind} configuration"
        raise InvalidArgument("bucket.document", error.message, hint=hint, **error.fields) from None


async def _encode_document(kind: str, document: bytes) -> bytes:
    if kind == VERSIONING:
        return ENABLED if await run_in_steps(read_versioning(document)) is Versioning.ENABLED else SUSPENDED
    if kind == OBJECT_LOCK:
        return object_lock.encode_rule(await run_in_steps(read_rule(document)))
    if not document or kind == MIGRATION:
        return document
    if kind == LIFECYCLE:
        return lifecycle_rules.encode_rules(lifecycle_rules.Rules(rules=await run_in_steps(read_lifecycle(document))))
    if kind == CORS:
        return cors.encode_rules(await run_in_steps(cors.read_rules(document)))
    return encode_tags(dict(sorted((await run_in_steps(read_tags(document, BUCKET_TAGS_MAX))).items())))
