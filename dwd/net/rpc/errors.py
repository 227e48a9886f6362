"""Converts DwError to a gRPC status and back.

The status is for generic gRPC tools. dwd's clients read the full error from the trailing metadata (`dwd.base.wire`).

A broken connection or a timeout leaves no metadata. The caller then says with the flag `sent` whether the request may
have changed the peer's state. If it may have, the error is OutcomeUnknown.
"""

from typing import Any, NoReturn

import grpc

from dwd.base import errors, wire
from dwd.base.errors import DwError

DETAILS_CHARS_MAX = 500


class Unexpected(DwError):
    """An error caused by a bug in a handler. Clients see a plain DwError, or OutcomeUnknown for a mutation."""


_STATUS: tuple[tuple[type[DwError], grpc.StatusCode], ...] = (
    (errors.InvalidArgument, grpc.StatusCode.INVALID_ARGUMENT),
    (errors.NotFound, grpc.StatusCode.NOT_FOUND),
    (errors.AlreadyExists, grpc.StatusCode.ALREADY_EXISTS),
    (errors.Conflict, grpc.StatusCode.ABORTED),
    (errors.Unauthenticated, grpc.StatusCode.UNAUTHENTICATED),
    (errors.PermissionDenied, grpc.StatusCode.PERMISSION_DENIED),
    (errors.SafetyRefused, grpc.StatusCode.FAILED_PRECONDITION),
    (errors.VersionRefused, grpc.StatusCode.FAILED_PRECONDITION),
    (errors.Busy, grpc.StatusCode.RESOURCE_EXHAUSTED),
    (errors.NoSpace, grpc.StatusCode.RESOURCE_EXHAUSTED),
    (errors.Unavailable, grpc.StatusCode.UNAVAILABLE),
    (errors.DeadlineExceeded, grpc.StatusCode.DEADLINE_EXCEEDED),
    (errors.OutcomeUnknown, grpc.StatusCode.UNKNOWN),
    (errors.Corrupt, grpc.StatusCode.DATA_LOSS),
    (errors.StorageFailed, grpc.StatusCode.INTERNAL),
    (errors.InvariantViolation, grpc.StatusCode.INTERNAL),
    (Unexpected, grpc.StatusCode.INTERNAL),
)

_REFUSED: dict[grpc.StatusCode, tuple[type[DwError], str]] = {
    grpc.StatusCode.UNIMPLEMENTED: (errors.VersionRefused, "rpc.unknown_method"),
    grpc.StatusCode.UNAUTHENTICATED: (errors.Unauthenticated, "rpc.unauthenticated"),
    grpc.StatusCode.PERMISSION_DENIED: (errors.PermissionDenied, "rpc.denied"),
}
"""The error class and code for each status that gRPC itself returns before any handler runs."""
_BROKEN = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED)
_TOO_LARGE = "larger than max"
_ANSWER_TOO_LARGE = ("CLIENT: Received", "SERVER: Sent")
"""Fragments of gRPC error messages which mean that the call ran, and only its response was too large."""
_NEVER_SENT = ("failed to connect to all addresses", "connections to all backends failing")
"""gRPC's messages for a failure to connect.

If a later gRPC rewords them, mutations report OutcomeUnknown instead of Unavailable. That is safe, and a test detects
it.
"""
_UNTRUSTED = ("CERTIFICATE", "andshake", "certificate", "Hostname Verification")
_INTERRUPTED = ("Handshake read failed", "Handshake write failed", "Handshake timed out")
"""Handshake errors that do not indicate a certificate problem. A proxy whose server is down causes them."""


def status_of(error: DwError) -> grpc.StatusCode:
    """Returns the gRPC status for `error`, or UNKNOWN if no status is defined for its class."""
    for kind, code in _STATUS:
        if isinstance(error, kind):
            return code
    return grpc.StatusCode.UNKNOWN


async def abort(context: grpc.aio.ServicerContext[Any, Any], error: DwError) -> NoReturn:
    """Ends a call with `error`. Raises gRPC's own AbortError, which must not be swallowed."""
    details = f"{error.code}: {error.message}"[:DETAILS_CHARS_MAX]
    metadata = ((wire.METADATA_KEY, wire.encode(error)),)
    await context.abort(status_of(error), details, metadata)
    raise error


def to_dw_error(error: grpc.RpcError, *, sent: bool) -> DwError:
    """Converts a failed call to a DwError. Set `sent` if the request may have changed the peer's state."""
    status, details, carried = _unpack_rpc_error(error)
    if carried is not None:
        if sent and status is grpc.StatusCode.INTERNAL and type(carried) is DwError:
            return errors.OutcomeUnknown(carried.code, carried.message, hint=carried.hint, **carried.fields)
        return carried
    if status is grpc.StatusCode.UNAVAILABLE and any(mark in details for mark in _NEVER_SENT):
        if any(mark in details for mark in _UNTRUSTED) and not any(mark in details for mark in _INTERRUPTED):
            return errors.Unavailable(
                "rpc.untrusted",
                f"cannot establish a trusted connection: {details}",
                hint="check that both sides belong to the same cluster, and have valid certificates and correct clocks",
            )
        return errors.Unavailable("rpc.unreachable", f"the node is unreachable: {details}")
    return _translate_status(status, details, sent=sent)


def _translate_status(status: grpc.StatusCode, details: str, *, sent: bool) -> DwError:
    """Converts a bare gRPC status, for a call that returned no DwError in its metadata."""
    refused = _REFUSED.get(status)
    if refused is not None:
        kind, code = refused
        return kind(code, details)
    answered = any(mark in details for mark in _ANSWER_TOO_LARGE)
    if status is grpc.StatusCode.RESOURCE_EXHAUSTED and _TOO_LARGE in details and not answered:
        return errors.InvalidArgument("rpc.message_too_large", details)
    if sent:
        return errors.OutcomeUnknown("rpc.outcome_unknown", f"the call was interrupted: {details}", status=status.name)
    if status is grpc.StatusCode.DEADLINE_EXCEEDED:
        return errors.DeadlineExceeded("rpc.deadline", f"the call timed out: {details}")
    if status in _BROKEN:
        return errors.Unavailable("rpc.unavailable", f"the call was interrupted: {details}")
    return DwError("rpc.failed", f"{status.name}: {details}")


def _unpack_rpc_error(error: grpc.RpcError) -> tuple[grpc.StatusCode, str, DwError | None]:
    if isinstance(error, grpc.aio.AioRpcError):
        trailing: Any = error.trailing_metadata()
        details = error.details()
        status = error.code()
    elif isinstance(error, grpc.Call):
        trailing, details, status = error.trailing_metadata(), error.details(), error.code()
    else:
        return grpc.StatusCode.UNKNOWN, str(error)[:DETAILS_CHARS_MAX], None
    carried = next((wire.decode(value) for key, value in trailing or () if key == wire.METADATA_KEY), None)
    return status, (details or "no details")[:DETAILS_CHARS_MAX], carried
