"""Runs HTTP requests through the middleware, which checks and audits them.

It also maps each S3 operation to its effect: a category, such as read or list, that decides which checks apply.
"""

from collections.abc import Awaitable, Mapping

from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.routing import Operation
from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.errors import DwError
from dwd.net.middleware.chain import BROKEN_OFF, Middleware
from dwd.net.middleware.current import WRITING, bind_request
from dwd.net.middleware.request import Effect, Interface, Request

_OPERATIONS_BY_EFFECT = {
    Effect.LOOK: (
        Operation.DELETE_OBJECTS,
        Operation.PREFLIGHT,
        Operation.LIST_BUCKETS,
        Operation.HEAD_BUCKET,
        Operation.STS,
        Operation.MINIO_ADMIN,
    ),
    Effect.LIST: (
        Operation.LIST_OBJECTS,
        Operation.LIST_OBJECTS_V2,
        Operation.LIST_VERSIONS,
        Operation.LIST_UPLOADS,
        Operation.LIST_PARTS,
        Operation.LISTEN,
    ),
    Effect.READ: (
        Operation.GET_OBJECT,
        Operation.HEAD_OBJECT,
        Operation.GET_OBJECT_ATTRIBUTES,
        Operation.GET_OBJECT_TAGGING,
        Operation.GET_OBJECT_ACL,
        Operation.GET_RETENTION,
        Operation.GET_LEGAL_HOLD,
    ),
    Effect.WRITE: (
        Operation.PUT_OBJECT,
        Operation.POST_OBJECT,
        Operation.COPY_OBJECT,
        Operation.PUT_OBJECT_TAGGING,
        Operation.DELETE_OBJECT_TAGGING,
        Operation.RESTORE_OBJECT,
        Operation.CREATE_UPLOAD,
        Operation.UPLOAD_PART,
        Operation.UPLOAD_PART_COPY,
        Operation.COMPLETE_UPLOAD,
        Operation.ABORT_UPLOAD,
    ),
    Effect.DELETE: (Operation.DELETE_OBJECT,),
}
EFFECTS: Mapping[Operation, Effect] = {
    **{operation: Effect.LOOK if operation.value.startswith("Get") else Effect.POLICY for operation in Operation},
    **{operation: effect for effect, operations in _OPERATIONS_BY_EFFECT.items() for operation in operations},
}
"""Maps each operation to its effect, the category by which the middleware checks and audits it.

DeleteObjects has the harmless effect LOOK, because each of its keys is checked as a separate request. An unlisted
operation gets LOOK if its name starts with Get. Otherwise it gets POLICY, so that it is audited by default.
"""
_S3, _LIST, _READ, _POLICY = Interface.S3, Effect.LIST, Effect.READ, Effect.POLICY
"""Aliases for speed: a global is looked up faster than an enum member."""


def build_middleware_request(head: RequestHead, operation: Operation, record: AccessRecord) -> Request:
    effect, query = EFFECTS[operation], head.query
    return Request(
        door=_S3,
        id=record.request_id,
        address=record.sender.address,
        tls_version=record.sender.tls_version,
        headers=head.headers,
        query=query,
        action=record.operation,
        effect=effect,
        bucket=record.bucket,
        key=head.key or (query.get("prefix", "") if effect is _LIST else ""),
        version=query.get("versionId", ""),
    )


async def run_request(middleware: Middleware, request: Request, work: Awaitable[Reply]) -> Reply:
    """Awaits `work`, then runs the middleware's last two stages: `release` before the reply is sent, and `finish`.

    `work` itself must run the earlier stages, `check_before_auth` and `admit`. Errors from the work and the middleware
    propagate.
    """
    reply: Reply | None = None
    context_token = None if request.effect is _READ else WRITING.set(request)
    try:
        try:
            if request.effect is _POLICY:
                with bind_request(middleware, request):
                    reply = await work
            else:
                reply = await work
        except DwError as error:
            request.fail(error)
            await middleware.release(request)
            raise
        if reply.status >= 400:
            request.code = f"http.{reply.status}"
        elif request.effect is _READ and reply.status < 300 and (reply.stream is not None or reply.body):
            request.size = reply.length or len(reply.body)
        request.version = reply.headers.get("x-amz-version-id", request.version)
        await middleware.release(request)
    except BaseException as error:
        if isinstance(error, DwError):
            request.fail(error)
        else:
            request.code = BROKEN_OFF
        if reply is not None and reply.stream is not None:
            await reply.stream.aclose()
        if (masked_error := middleware.mask_auth_error(request)) is not None:
            raise masked_error from None
        raise
    finally:
        if context_token is not None:
            WRITING.reset(context_token)
        middleware.finish(request)
    return reply
