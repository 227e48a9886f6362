"""Answers STS requests.

This handler authenticates them itself, because the signature covers the body and some actions are unsigned.
"""

import hashlib
from collections.abc import Mapping
from typing import TYPE_CHECKING

from dwd.api.s3.exchange import Exchange, Reply
from dwd.api.s3.sts import documents
from dwd.base.errors import InvalidArgument, PermissionDenied
from dwd.base.units import KIB
from dwd.base.validation.names import NAME_CHARACTERS_MAX
from dwd.net.http.sockets import is_loopback, names_loopback
from dwd.net.middleware.request import Effect
from dwd.objects.iam.sessions import Issued

if TYPE_CHECKING:
    from dwd.objects.iam.issuer import SessionIssuer

BODY_BYTES_MAX = 64 * KIB


async def handle_sts(exchange: Exchange) -> Reply:
    """POST /: AssumeRole, AssumeRoleWithWebIdentity, GetCallerIdentity and GetSessionToken."""
    if exchange.issuer is None:
        raise InvalidArgument("s3.not_implemented", "This server does not offer STS.")
    request, body = exchange.request, await exchange.body().read_all(BODY_BYTES_MAX)
    parameters = documents.read_parameters(exchange.head, body)
    action, session_request = parameters["Action"], documents.parse_session_request(parameters)
    request.action = action
    if action == documents.WEB_IDENTITY:
        issued = await (await exchange.issuer()).issue_for_web_identity(
            parameters.get("WebIdentityToken", ""), session_request
        )
        request.who, request.credential = issued.session.web_identity, issued.access_key
        await exchange.middleware.admit(request)
    elif action == documents.LDAP_IDENTITY:
        issued = await _sign_in_with_password(exchange, await exchange.issuer(), parameters)
    else:
        origin = await exchange.authenticator.authenticate_sts(exchange.head, hashlib.sha256(body).hexdigest(), request)
        await exchange.middleware.admit(request)
        if action == "GetCallerIdentity":
            return _build_reply(
                action,
                documents.render_identity_result(origin.caller.user, origin.session, origin.caller.rights),
                request.id,
            )
        issued = await (await exchange.issuer()).issue_for_key(origin, session_request)
    request.effect, request.notes = Effect.SIGN_IN, issued.session.describe(issued.access_key)
    return _build_reply(action, documents.render_session_result(issued), request.id)


async def _sign_in_with_password(exchange: Exchange, issuer: SessionIssuer, parameters: Mapping[str, str]) -> Issued:
    _require_private_connection(exchange)
    if issuer.directory is None:
        raise InvalidArgument("ldap.not_configured", "No directory is configured.")
    request, name = exchange.request, parameters.get("LDAPUsername", "")
    request.effect, request.target = Effect.SIGN_IN, name[:NAME_CHARACTERS_MAX]
    person = await issuer.directory.authenticate(name, parameters.get("LDAPPassword", ""), request.address)
    issued = await issuer.issue_for_person(person, documents.parse_session_request(parameters))
    request.who, request.credential = f"user/{person.user}", issued.access_key
    await exchange.middleware.admit(request)
    return issued


def _require_private_connection(exchange: Exchange) -> None:
    """Raises PermissionDenied if the request has crossed a network in plain text.

    A client that addresses its own machine has not, although a container engine gives it another address.
    """
    facts, host = exchange.caller.facts, exchange.head.headers.get("host", "")
    if not (facts.tls_version or facts.proxy_tls or is_loopback(facts.address) or names_loopback(host)):
        raise PermissionDenied(
            "ldap.tls_needed", "The password was sent over plain HTTP and may have been intercepted. Use HTTPS."
        )


def _build_reply(action: str, result: str, request_id: str) -> Reply:
    headers = {"Content-Type": "text/xml", "Cache-Control": "no-store", "x-amzn-RequestId": request_id}
    return Reply(headers=headers, body=documents.render_sts_response(action, result, request_id))
