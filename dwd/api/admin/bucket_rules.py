"""What buckets ask of their objects, as operators see, change and try it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from dwd.api.admin.context import OPERATOR, AdminContext
from dwd.api.admin.version_wait import await_version
from dwd.base.errors import InvalidArgument
from dwd.base.validation.media_types import check_allowed
from dwd.base.validation.sniffing import HEAD_BYTES
from dwd.meta.core.control.documents import RULES, RULES_VERSION
from dwd.objects.core.content_rules import (
    SCHEMA_BYTES_MAX,
    TYPES_MAX,
    ContentRules,
    decode_rules,
    encode_rules,
    without,
)
from dwd.objects.core.content_validator import DOCUMENT_BYTES_MAX, build_validator
from dwd.objects.values import ObjectHeaders
from dwd.runtime.turns import in_turns


async def rules_of(context: AdminContext, bucket: str) -> ContentRules:
    """Raises NotFound objects.no_such_bucket."""
    return decode_rules(await context.objects.document(OPERATOR, bucket, RULES, deadline=context.deadline()))


async def change_rules(context: AdminContext, bucket: str, given: ContentRules, unset: Iterable[str]) -> ContentRules:
    """Take out the rules named in `unset`, put in those `given`. Raises InvalidArgument for rules that could not be
    used, NotFound objects.no_such_bucket.
    """
    rules = replace(without(await rules_of(context, bucket), unset), **given.changed())
    if len(rules.types) > TYPES_MAX:
        raise InvalidArgument("objects.too_many_types", f"a bucket names at most {TYPES_MAX} types")
    if len(rules.schema.encode()) > SCHEMA_BYTES_MAX:
        raise InvalidArgument("objects.schema_too_large", f"a schema has at most {SCHEMA_BYTES_MAX:,} bytes")
    rules = replace(rules, types=tuple(map(check_allowed, rules.types)))
    await in_turns(build_validator(rules))
    await await_version(context, RULES_VERSION)
    await context.objects.set_document(OPERATOR, bucket, RULES, encode_rules(rules), deadline=context.deadline())
    return rules


async def try_rules(
    context: AdminContext, bucket: str, key: str, headers: ObjectHeaders, size: int, head: bytes
) -> None:
    """Judge an object as if it were stored. `head`: its first bytes, or all up to DOCUMENT_BYTES_MAX. Raises as that
    would.
    """
    validator = await in_turns(build_validator(await rules_of(context, bucket)))
    validator.admit(key, headers)
    validator.admit_size(size)
    validator.admit_head(headers, head[:HEAD_BYTES])
    if size <= DOCUMENT_BYTES_MAX:
        await in_turns(validator.admit_document(headers, head))
