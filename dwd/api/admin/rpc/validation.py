"""The Validation service, which shows validation rules and tests values against them.

Field rules are built in, and apply to inputs such as user names and object keys. Content rules are set by operators,
and restrict the objects that a bucket accepts.
"""

import asyncio
from collections.abc import Iterable
from dataclasses import replace

from dwd.api.admin.context import OPERATOR, AdminContext
from dwd.api.admin.rpc.base import Context
from dwd.api.plugins.registry import REGISTERED
from dwd.base.errors import InvalidArgument
from dwd.base.validation.fields import Declared, get_declared_field, list_declared_fields
from dwd.base.validation.media_types import parse_type_pattern
from dwd.base.validation.sniffing import HEAD_BYTES
from dwd.meta.core.control.documents import RULES
from dwd.objects.core.content_rules import (
    SCHEMA_BYTES_MAX,
    TYPES_MAX,
    ContentRules,
    decode_rules,
    encode_rules,
    reset_rules,
)
from dwd.objects.core.content_validator import DOCUMENT_BYTES_MAX, build_validator
from dwd.objects.core.names import NEW_KEY
from dwd.objects.values import ObjectHeaders
from dwd.pb.admin.v1 import validation_pb2 as pb
from dwd.pb.admin.v1 import validation_pb2_grpc
from dwd.runtime import lazy
from dwd.runtime.turns import run_in_steps

BUILT_IN_FIELDS = (
    "dwd.api.admin.iam:NAME",
    "dwd.api.admin.users:USER_NAME",
    "dwd.api.rest.exchange:IDEMPOTENCY_KEY",
    "dwd.api.s3.core.object_headers:_VALUE",
    "dwd.api.s3.core.parameters:_ENCODING_TYPE",
    "dwd.net.pki.peers:NAME",
    "dwd.objects.access.document:PolicyField",
    "dwd.objects.core.names:KEY",
    "dwd.regions.membership.core.config_changes:REGION_NAME",
)
"""The import paths of the built-in validated fields. Features list theirs in `Feature.declared_fields`."""


async def validation_servicer(context: AdminContext) -> ValidationServicer:
    """Builds the Validation servicer.

    It first loads all modules that declare fields, because a field is known only once its module is imported.
    """
    for reference in (*BUILT_IN_FIELDS, *(path for feature in REGISTERED.values() for path in feature.declared_fields)):
        await lazy.load(reference)
    return ValidationServicer(context)


class ValidationServicer(validation_pb2_grpc.ValidationServicer):
    def __init__(self, context: AdminContext) -> None:
        self._context = context
        self._test_lock = asyncio.Lock()
        """Limits rule tests to one object at a time, because parsing takes ten times a document's size in memory."""

    async def ListFields(self, request: pb.ListFieldsRequest, context: Context) -> pb.ListFieldsReply:
        fields = (get_declared_field(request.name),) if request.name else list_declared_fields()
        return pb.ListFieldsReply(fields=[_describe_field(field) for field in fields])

    async def TestField(self, request: pb.TestFieldRequest, context: Context) -> pb.Verdict:
        """Tests a value against a field's rules.

        Invalid UTF-8 is kept as surrogate escapes, as it is in the APIs that accept bytes.
        """
        try:
            get_declared_field(request.name).check(request.value.decode("utf-8", "surrogateescape"))
        except InvalidArgument as error:
            return _describe_refusal(error)
        return pb.Verdict(accepted=True)

    async def GetBucketRules(self, request: pb.GetBucketRulesRequest, context: Context) -> pb.BucketRules:
        return _describe_rules(await read_content_rules(self._context, request.bucket))

    async def SetBucketRules(self, request: pb.SetBucketRulesRequest, context: Context) -> pb.BucketRules:
        message = request.rules
        rules = ContentRules(
            bytes_max=message.max_size,
            types=tuple(message.types),
            key=message.key,
            plain_keys=message.plain_keys,
            schema=message.schema,
        )
        return _describe_rules(await change_rules(self._context, request.bucket, rules, request.unset))

    async def TestBucketRules(self, request: pb.TestBucketRulesRequest, context: Context) -> pb.Verdict:
        headers = ObjectHeaders(content_type=request.content_type or ObjectHeaders().content_type)
        try:
            NEW_KEY.check(request.key)
            async with self._test_lock:
                await try_rules(self._context, request.bucket, request.key, headers, request.size, request.head)
        except InvalidArgument as error:
            return _describe_refusal(error)
        return pb.Verdict(accepted=True)


async def read_content_rules(context: AdminContext, bucket: str) -> ContentRules:
    """Reads a bucket's content rules. Raises NotFound objects.no_such_bucket."""
    return decode_rules(await context.objects.document(OPERATOR, bucket, RULES, deadline=context.deadline()))


async def change_rules(context: AdminContext, bucket: str, given: ContentRules, unset: Iterable[str]) -> ContentRules:
    """Removes the rules named in `unset`, and sets those in `given`.

    Raises InvalidArgument for invalid rules, or NotFound objects.no_such_bucket.
    """
    rules = replace(reset_rules(await read_content_rules(context, bucket), unset), **given.get_non_default_rules())
    if len(rules.types) > TYPES_MAX:
        raise InvalidArgument("objects.too_many_types", f"a bucket can allow at most {TYPES_MAX} types")
    if len(rules.schema.encode()) > SCHEMA_BYTES_MAX:
        raise InvalidArgument("objects.schema_too_large", f"a schema can be at most {SCHEMA_BYTES_MAX:,} bytes")
    rules = replace(rules, types=tuple(map(parse_type_pattern, rules.types)))
    await run_in_steps(build_validator(rules))
    await context.objects.set_document(OPERATOR, bucket, RULES, encode_rules(rules), deadline=context.deadline())
    return rules


async def try_rules(
    context: AdminContext, bucket: str, key: str, headers: ObjectHeaders, size: int, head: bytes
) -> None:
    """Checks an object against the bucket's rules without storing it. Raises the errors that an upload would.

    `head` is the start of the object's data, or the whole object if it fits in DOCUMENT_BYTES_MAX.
    """
    validator = await run_in_steps(build_validator(await read_content_rules(context, bucket)))
    validator.check_key_and_headers(key, headers)
    validator.check_size(size)
    validator.check_leading_bytes(headers, head[:HEAD_BYTES])
    if size <= DOCUMENT_BYTES_MAX:
        await run_in_steps(validator.admit_document(headers, head))


def _describe_field(field: Declared) -> pb.Field:
    rules = [pb.FieldRule(name=name, allowed=allowed) for name, allowed in field.accepts]
    return pb.Field(name=field.name, about=field.about, rules=rules)


def _describe_refusal(error: InvalidArgument) -> pb.Verdict:
    broken = pb.FieldRule(name=str(error.fields.get("rule", "")), allowed=str(error.fields.get("allowed", "")))
    return pb.Verdict(broken=broken, code=error.code, message=error.message)


def _describe_rules(rules: ContentRules) -> pb.BucketRules:
    return pb.BucketRules(
        max_size=rules.bytes_max,
        types=rules.types,
        key=rules.key,
        plain_keys=rules.plain_keys,
        schema=rules.schema,
    )
