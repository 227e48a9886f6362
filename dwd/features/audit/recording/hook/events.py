"""Builds the audit event of a request. It never reads headers, query strings or bodies."""

from __future__ import annotations

from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.net.middleware.request import Effect, Interface, Request

CLAIM_CHARACTERS_MAX = 32
"""Ids of keys and tokens are shorter than this, and their secrets are longer. Users sometimes swap the two."""
NAME_CHARACTERS_MAX = 1_024
NAMES = ("action", "credential", "certificate", "bucket", "target")
KINDS = {
    Effect.LOOK: Kind.READ,
    Effect.LIST: Kind.READ,
    Effect.READ: Kind.READ,
    Effect.WRITE: Kind.WRITE,
    Effect.DELETE: Kind.WRITE,
    Effect.POLICY: Kind.ADMIN,
    Effect.INSPECT: Kind.ADMIN,
    Effect.ADMIN: Kind.ADMIN,
    Effect.SIGN_IN: Kind.SIGN_IN,
    Effect.QUERY: Kind.READ,
}


def outcome_of(request: Request) -> Outcome:
    if not request.code:
        return Outcome.OK
    return Outcome.REFUSED if request.refused else Outcome.FAILED


def event_of(request: Request, outcome: Outcome, at_ms: int) -> AuditEvent:
    action, credential, certificate, bucket, target = names_of(request)
    return AuditEvent(
        at_ms=at_ms,
        kind=KINDS[request.effect],
        outcome=outcome,
        action=action,
        door=request.door,
        user=request.who,
        credential=credential,
        certificate=certificate,
        address=request.address,
        bucket=bucket,
        target=target,
        request_id=request.id,
        code=request.code,
        purpose=request.purpose,
        before=request.before,
        after=request.after,
        detail=_detail(request),
    )


def names_of(request: Request) -> tuple[str, str, str, str, str]:
    """Returns the fields NAMES of the request's audit event."""
    return (
        action_of(request),
        request.credential if len(request.credential) <= CLAIM_CHARACTERS_MAX else "",
        request.certificate,
        request.bucket[:NAME_CHARACTERS_MAX],
        (request.key or request.target)[:NAME_CHARACTERS_MAX],
    )


def action_of(request: Request) -> str:
    """Returns the action's name. Admin methods, and actions with a colon, have the same name in every API."""
    if ":" in request.action and "/" not in request.action:
        return request.action
    _, of_service, method = request.action.rpartition("/")
    return f"admin:{method}" if of_service or request.door is Interface.GRPC else f"{request.door}:{method}"


def _detail(request: Request) -> str:
    whole = request.whole
    words = (
        request.fields,
        f"bytes={request.size}" if request.size else "",
        f"version={request.version[:NAME_CHARACTERS_MAX]}" if request.version else "",
        f"to={whole.bucket}/{whole.key}" if whole is not None and whole.key else "",
        "presigned" if request.presigned else "",
        "self-test" if request.canary else "",
        request.notes,
    )
    return " ".join(filter(None, words))
