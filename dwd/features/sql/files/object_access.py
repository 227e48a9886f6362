"""Lists and opens objects for a query, under the rules that the S3 API applies to the same caller."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError, InvalidArgument, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.limits import KEY_BYTES_MAX
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.globs import Glob
from dwd.features.sql.ports import Requester
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Request
from dwd.objects.access.actions import Action
from dwd.objects.access.token_scopes import Need
from dwd.objects.ports import STEP_SECONDS, ObjectReader, Objects
from dwd.objects.values import Caller, ListPage, ListRequest
from dwd.runtime.concurrency import map_concurrent

LIST_FILES, READ_FILE = "sql:ListFiles", "sql:ReadFile"
_CLUSTER = Caller(user="", access_key="", admin=True)


@frozen
class ObjectAccess:
    """Authorizes, audits and performs object access for queries. All queries on a node share one instance.

    Its methods raise the errors of the middleware, `Requester.require` and the object API.
    """

    objects: Objects
    middleware: Middleware
    clock: Clock
    keep_rate: Callable[[str], Awaitable[None]]
    """Counts a request against a user's S3 rate limit. Raises Busy with the field `retry_after_seconds`."""

    @asynccontextmanager
    async def open_listing(self, requester: Requester, glob: Glob) -> AsyncIterator[AsyncGenerator[ListPage]]:
        """Yields the pages of keys that may match `glob`. The whole listing is audited as one request on exit."""
        async with self.middleware.wrap_request(
            _build_request(requester, LIST_FILES, Effect.LIST, glob.bucket, glob.prefix)
        ):
            requester.require(Need.LOOK, glob.bucket, glob.prefix)
            yield self._list_pages(requester, glob)
        requester.register_access(
            (LIST_FILES, glob.bucket, glob.prefix), partial(self._reauthorize_listing, requester, glob)
        )

    async def _reauthorize_listing(self, requester: Requester, glob: Glob) -> None:
        await self.middleware.admit(_build_request(requester, LIST_FILES, Effect.LIST, glob.bucket, glob.prefix))
        caller = caller_of(requester, self.clock, listing_parameters(glob))
        await self.objects.bucket(caller, glob.bucket, action=Action.LIST_BUCKET, deadline=self._new_deadline())

    async def list_first_keys(self, bucket: str, prefixes: Sequence[str]) -> list[str]:
        """Returns the first key under each prefix. Prefixes without keys are skipped.

        Hazard: it lists with admin rights, and is not audited. The keys must never be shown to the sender of the query.
        """
        possible = (prefix for prefix in prefixes if len(prefix.encode()) <= KEY_BYTES_MAX)
        requests = (ListRequest(bucket=bucket, prefix=prefix, limit=1) for prefix in possible)
        pages = await map_concurrent(
            requests, lambda request: self.objects.list(_CLUSTER, request, deadline=self._new_deadline())
        )
        return [info.key for page in pages for info in page.objects]

    async def open(self, requester: Requester, bucket: str, key: str) -> ObjectReader:
        """Opens an object, and returns once the audit record is as durable as the bucket requires."""
        request = _build_request(requester, READ_FILE, Effect.READ, bucket, key)
        async with self.middleware.wrap_request(request):
            await self._wait_for_rate_limit(requester)
            reader = await self._open(requester, bucket, key)
            request.size, request.version = reader.info.size, reader.info.version
        requester.register_access((READ_FILE, bucket, key), partial(self.open_again, requester, bucket, key))
        return reader

    async def open_again(self, requester: Requester, bucket: str, key: str) -> ObjectReader:
        """Reauthorizes and reopens an object. The access was already audited, so only a failure is recorded."""
        request = _build_request(requester, READ_FILE, Effect.READ, bucket, key)
        try:
            await self.middleware.admit(request)
            return await self._open(requester, bucket, key)
        except DwError as error:
            request.fail(error)
            self.middleware.finish(request)
            raise

    async def _open(self, requester: Requester, bucket: str, key: str) -> ObjectReader:
        requester.require(Need.READ, bucket, key)
        try:
            return await self.objects.open(caller_of(requester, self.clock), bucket, key, deadline=self._new_deadline())
        except PermissionDenied as error:  # a query has many files, so the error must say which
            raise PermissionDenied(error.code, f"{bucket}/{key}: {error.message}", hint=error.hint) from None
        except InvalidArgument as error:
            if error.code != "objects.customer_key_needed":
                raise
            message = f"{bucket}/{key} is encrypted with a customer-provided key (SSE-C), which queries do not support"
            raise Failure.NOT_SUPPORTED.error(
                message, hint="use the key to copy it to an object without SSE-C, or exclude it"
            ) from None

    async def _list_pages(self, requester: Requester, glob: Glob) -> AsyncGenerator[ListPage]:
        request = ListRequest(bucket=glob.bucket, prefix=glob.prefix, delimiter="" if glob.deep else "/")
        while True:
            await self._wait_for_rate_limit(requester)
            caller = caller_of(requester, self.clock, listing_parameters(glob))
            page = await self.objects.list(caller, request, deadline=self._new_deadline())
            yield page
            if not page.truncated:
                return
            request = replace(request, after=page.next_after)

    async def _wait_for_rate_limit(self, requester: Requester) -> None:
        """Waits until the user's rate limit allows a request, or the query times out."""
        while requester.caller.user:
            try:
                await self.keep_rate(requester.caller.user)
            except Busy as error:
                await asyncio.sleep(float(error.fields["retry_after_seconds"]))
            else:
                return

    def _new_deadline(self) -> float:
        return self.clock.monotonic() + STEP_SECONDS


def caller_of(requester: Requester, clock: Clock, parameters: Mapping[str, str] | None = None) -> Caller:
    """Returns the `Caller` against which policies are evaluated, with the current time and `parameters` filled in.

    `parameters` are the URL parameters of the equivalent S3 request. Policy conditions such as s3:prefix must see
    those, and never the parameters of the HTTP request that carried the SQL query.
    """
    return replace(
        requester.caller, facts=replace(requester.caller.facts, query=parameters or {}, unix_ms=clock.unix_ms())
    )


def listing_parameters(glob: Glob) -> Mapping[str, str]:
    """Returns the query parameters that an S3 client would send to list the keys for `glob`."""
    return {"prefix": glob.prefix} if glob.deep else {"prefix": glob.prefix, "delimiter": "/"}


def _build_request(requester: Requester, action: str, effect: Effect, bucket: str, key: str) -> Request:
    request = requester.request.create_subrequest(effect, bucket, key)
    request.action = action
    return request
