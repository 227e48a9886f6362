"""Enforces a bucket's content rules, such as size limits and allowed content types, on every write path.

Invariant: once a rule change is acknowledged, no object that was validated under the old rules is stored. Shards reject
a write that is based on outdated bucket settings. The request then rereads the settings, and fails if the rules have
changed.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing

from dwd.base.validation.sniffing import HEAD_BYTES
from dwd.meta.core.control.documents import RULES
from dwd.meta.core.control.queries import GetBucketDocuments
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.rows import UploadRow
from dwd.objects.class_retention import rules_changed_error
from dwd.objects.context import Context
from dwd.objects.core.content_rules import decode_rules
from dwd.objects.core.content_validator import ContentValidator, build_validator
from dwd.objects.core.headers import decode_headers
from dwd.objects.upload_port import Body
from dwd.objects.values import Checksum, ObjectHeaders
from dwd.objects.write_screen import read_part, screen_body, screen_new_object
from dwd.runtime.files import Buffer
from dwd.runtime.turns import run_in_steps


async def load_validator(context: Context, row: BucketRow, *, deadline: float) -> ContentValidator | None:
    """Returns the bucket's validator, or None if it has no rules. Raises Unavailable while the rules change."""
    if not row.rules:
        return None
    validator = context.validators.get(row.name, row.rules)
    if validator is not None:
        return validator
    stored = context.meta.view.document(row.name, RULES)
    if stored is None or stored.changed != row.rules:
        answer = await context.meta.read(GetBucketDocuments(bucket=row.name), deadline=deadline)
        stored = next((document for document in answer.documents if document.kind == RULES), None)
    if stored is None or stored.changed != row.rules:
        raise rules_changed_error(row.name)
    validator = await run_in_steps(build_validator(decode_rules(stored.document)))
    context.validators.keep(row.name, row.rules, validator)
    return validator


def require_same_rules(seen: BucketRow, now: BucketRow) -> BucketRow:
    """Checks that a bucket's content rules are the same in its earlier row `seen` and its current row `now`.

    Returns `now`. Raises Unavailable if the rules have changed.
    """
    if seen.rules != now.rules:
        raise rules_changed_error(now.name)
    return now


async def with_validation(
    context: Context, row: BucketRow, key: str, headers: ObjectHeaders, body: Body, *, deadline: float
) -> Body:
    """Wraps `body` so that it is validated while it is read. Raises if the key or headers break a rule."""
    body = screen_body(context, row.name, key, headers, body)
    validator = await load_validator(context, row, deadline=deadline)
    if validator is None:
        return body
    validator.check_key_and_headers(key, headers)
    return _ValidatedBody(context, validator, headers, body)


async def validate_copy(
    context: Context, row: BucketRow, key: str, headers: ObjectHeaders, size: int, *, deadline: float
) -> bool:
    """Validates the key, headers and size of an object that CopyObject will create.

    Returns whether its bytes must pass through `with_validation` too.
    """
    needs_screening = screen_new_object(context, row.name, key, headers)
    validator = await load_validator(context, row, deadline=deadline)
    if validator is None:
        return needs_screening
    validator.check_key_and_headers(key, headers)
    validator.check_size(size)
    return needs_screening or validator.inspects_content


class _ValidatedBody:
    """A body that is validated as it streams. It buffers only what the checks need."""

    def __init__(self, context: Context, judge: ContentValidator, headers: ObjectHeaders, body: Body) -> None:
        self._context, self._validator, self._headers, self._body = context, judge, headers, body

    @property
    def length(self) -> int | None:
        return self._body.length

    def checksum(self) -> Checksum | None:
        return self._body.checksum()

    async def chunks(self) -> AsyncGenerator[Buffer]:
        """Yields the chunks. Raises InvalidArgument objects.rule_size or objects.rule_broken, or the body's errors."""
        validator, head, document, size = self._validator, b"", [], 0
        validator.check_size(self.length or 0)
        async with aclosing(self._body.chunks()) as chunks:
            async for chunk in chunks:
                size += len(chunk)
                validator.check_size(size)
                if len(head) < HEAD_BYTES:
                    head += bytes(chunk[: HEAD_BYTES - len(head)])
                    if len(head) == HEAD_BYTES:
                        validator.check_leading_bytes(self._headers, head)
                if validator.schema is not None:
                    document.append(chunk)
                yield chunk
                del chunk
        if len(head) < HEAD_BYTES:
            validator.check_leading_bytes(self._headers, head)
        await validate_document(self._context, validator, self._headers, document)


async def validate_document(
    context: Context, judge: ContentValidator, headers: ObjectHeaders, pieces: list[Buffer]
) -> None:
    """Validates the whole object, given in `pieces`. Raises InvalidArgument objects.rule_broken."""
    if judge.schema is not None:
        async with context.validators.documents:
            await run_in_steps(judge.admit_document(headers, b"".join(pieces)))


async def validate_upload(
    context: Context,
    judge: ContentValidator,
    row: BucketRow,
    begun: UploadRow,
    size: int,
    first: int,
    *,
    deadline: float,
) -> None:
    """Validates the object that completing the multipart upload `begun` would create.

    `size` is the object's size in bytes, and `first` is the number of its first part.
    Raises InvalidArgument objects.rule_size, objects.rule_broken; NotFound objects.no_such_upload.
    """
    headers = decode_headers(begun.headers)
    judge.check_key_and_headers(begun.key, headers)
    judge.check_size(size)
    if not judge.inspects_content:
        return
    bytes_needed = HEAD_BYTES if judge.schema is None else size
    head = await read_part(context, row, begun, first, 0, bytes_needed, deadline=deadline)
    judge.check_leading_bytes(headers, head[:HEAD_BYTES])
    await validate_document(context, judge, headers, [head])
