"""Builds the object API by binding each operation's function to the node's shared dependencies (`Context`).

Each node builds this service once. The bound functions document their own arguments and errors.
"""

from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from typing import Any, Concatenate

from dwd.base.errors import (
    AlreadyExists,
    Conflict,
    DwError,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    Unauthenticated,
)
from dwd.objects import (
    attributes,
    bucket_access,
    bucket_listing,
    buckets,
    copy,
    delete,
    documents,
    expiration,
    listing,
    multipart,
    object_access,
    put,
    read,
    replication,
    restore,
    versions,
)
from dwd.objects.access_port import AccessControl
from dwd.objects.context import Context
from dwd.runtime.observability import tracing
from dwd.runtime.observability.metrics import Audience, counter, histogram

_CLIENT_ERRORS = (InvalidArgument, NotFound, AlreadyExists, Conflict, Unauthenticated, PermissionDenied)

_SECONDS = histogram(
    "dwd.objects.operation.duration",
    "Duration of object operations, across all APIs",
    "s",
    labels=("operation",),
    needed_by=Audience.ON_CALL,
)
_ERRORS = counter(
    "dwd.objects.errors",
    "Object operations that failed with a server-side error",
    "{error}",
    labels=("operation", "code"),
    needed_by=Audience.ON_CALL,
)


class AccessService:
    """Manages policies, ACLs, ownership and public access blocks. See `dwd.objects.access_port.AccessControl`."""

    def __init__(self, context: Context) -> None:
        def bind[**P, R](operation: Callable[Concatenate[Context, P], R]) -> Callable[P, R]:
            return partial(operation, context)

        self.policy = bind(bucket_access.get_bucket_policy)
        self.hash_settings = bind(bucket_access.hash_settings)
        self.iter_object_rules = bind(object_access.iter_object_rules)
        self.set_policy = bind(bucket_access.set_policy)
        self.edit_policy = bind(bucket_access.edit_policy)
        self.remove_policy = bind(bucket_access.remove_policy)
        self.is_open = bind(bucket_access.is_bucket_public)
        self.bucket_acl = bind(bucket_access.get_bucket_acl)
        self.set_bucket_acl = bind(bucket_access.set_acl)
        self.object_acl = bind(object_access.get_object_acl)
        self.set_object_acl = bind(object_access.set_acl)
        self.ownership = bind(bucket_access.get_ownership)
        self.set_ownership = bind(bucket_access.set_ownership)
        self.public_access_block = bind(bucket_access.get_public_access_block)
        self.set_public_access_block = bind(bucket_access.set_public_access_block)
        self.explain = bind(object_access.explain)


class ObjectService:
    """Provides the bucket, object and multipart operations that gateways call. See `dwd.objects.ports.Objects`."""

    def __init__(self, context: Context) -> None:
        def bind[**P, R](operation: Callable[Concatenate[Context, P], R]) -> Callable[P, R]:
            return partial(operation, context)

        self.access: AccessControl = AccessService(context)
        self.create_bucket = bind(buckets.create_bucket)
        self.set_bucket_at_rest = bind(buckets.set_bucket_at_rest)
        self.delete_bucket = bind(buckets.delete_bucket)
        self.bucket, self.require_writable = bind(buckets.bucket), bind(buckets.require_writable)
        self.buckets = self.list_bucket_page = bind(bucket_listing.list_visible_buckets)
        self.set_versioning = bind(documents.set_versioning)
        self.document = bind(documents.get_document)
        self.known_document = bind(documents.cached_document)
        self.read_document_time = bind(documents.read_document_time)
        self.is_minio_compatible = context.rules.is_minio_compatible
        self.stands_in_for_minio = context.rules.stands_in_for_minio
        self.set_document = bind(documents.set_document)
        self.destinations = bind(replication.get_destinations)
        self.set_destinations = bind(replication.set_destinations)
        self.serving_url = bind(replication.serving_url)
        self.expiry = bind(expiration.compute_expiry)
        self.put = bind_with_metrics("put", put.put, context)
        self.open = bind_with_metrics("open", read.open_object, context)
        self.head = bind_with_metrics("head", read.head, context)
        self.attributes = bind_with_metrics("attributes", attributes.get_object_attributes, context)
        self.delete = bind_with_metrics("delete", delete.delete, context)
        self.delete_seen = bind_with_metrics("delete_seen", delete.delete_if_matches, context)
        self.delete_version = bind_with_metrics("delete_version", versions.delete_version, context)
        self.describe = bind_with_metrics("describe", versions.update_headers, context)
        self.lock_version = bind_with_metrics("lock_version", versions.lock_version, context)
        self.restore = bind_with_metrics("restore", restore.restore, context)
        self.copy = bind_with_metrics("copy", copy.copy, context)
        self.list = bind_with_metrics("list", listing.list_objects, context)
        self.list_versions = bind_with_metrics("list_versions", versions.list_versions, context)
        self.create_upload = bind_with_metrics("create_upload", multipart.create_upload, context)
        self.put_part = bind_with_metrics("put_part", multipart.put_part, context)
        self.copy_part = bind_with_metrics("copy_part", copy.copy_part, context)
        self.complete_upload = bind_with_metrics("complete_upload", multipart.complete_upload, context)
        self.abort_upload = bind_with_metrics("abort_upload", multipart.abort_upload, context)
        self.list_parts = bind_with_metrics("list_parts", multipart.list_parts, context)
        self.list_uploads = bind_with_metrics("list_uploads", listing.list_uploads, context)


def bind_with_metrics[**P, R](
    operation: str, verb: Callable[Concatenate[Context, P], Awaitable[R]], context: Context
) -> Callable[P, Coroutine[Any, Any, R]]:
    """Binds the operation `verb` to the context, with metrics and a tracing span for each call."""
    span_name = f"objects.{operation}"

    async def call(*arguments: P.args, **named: P.kwargs) -> R:
        began = context.clock.monotonic()
        try:
            with tracing.span(span_name):
                return await verb(context, *arguments, **named)
        except DwError as error:
            if not isinstance(error, _CLIENT_ERRORS):
                _ERRORS.add(operation=operation, code=error.code)
            raise
        finally:
            _SECONDS.record(context.clock.monotonic() - began, operation=operation)

    return call
