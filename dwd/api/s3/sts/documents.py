"""Reads the parameters of STS requests, and writes their responses and errors.

Source: AWS Security Token Service API Reference, version 2011-06-15.
"""

import re
from collections.abc import Mapping
from urllib.parse import parse_qsl

from dwd.api.s3.core.head import QUERY_PAIRS_MAX, RequestHead
from dwd.api.s3.errors import S3Error, s3_error
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.numbers import parse_number
from dwd.objects.access.caller_names import PRINCIPAL_PATH
from dwd.objects.access.principals import ACCOUNT
from dwd.objects.access.rights import Rights
from dwd.objects.iam.sessions import Issued, Session, SessionRequest
from dwd.objects.s3protocol.dates import iso_date
from dwd.objects.s3protocol.xml_write import DECLARATION, element

WEB_IDENTITY = "AssumeRoleWithWebIdentity"
LDAP_IDENTITY = "AssumeRoleWithLDAPIdentity"
_SESSION = ("DurationSeconds", "Policy", "RoleArn", "RoleSessionName")
_PARAMETERS = {
    "AssumeRole": {*_SESSION, "ExternalId"},
    WEB_IDENTITY: {*_SESSION, "WebIdentityToken"},
    LDAP_IDENTITY: {"DurationSeconds", "Policy", "LDAPUsername", "LDAPPassword"},
    "GetCallerIdentity": set(),
    "GetSessionToken": {"DurationSeconds"},
}
"""The supported parameters of each action.

Other parameters are rejected rather than ignored, because most of them are meant to restrict the session.
`ExternalId` restricts nothing: it only satisfies a role that demands one, and no role here can.
"""
_NO_ROLE = "arn:xxx:xxx:xxx:xxxx"
"""A placeholder that means no role. MinIO's manual tells clients to send it if their SDK requires a role ARN."""
_NAME = re.compile(r"[\w+=,.@-]{2,64}", re.ASCII)
_NAMESPACE = "https://sts.amazonaws.com/doc/2011-06-15/"
_ERRORS = {
    "access.malformed_policy": S3Error("MalformedPolicyDocument", 400),
    "ldap.attempts": S3Error("Throttling", 400),
    "ldap.busy": S3Error("ServiceUnavailable", 503),
    "ldap.no_access": S3Error("AccessDenied", 403),
    "ldap.not_configured": S3Error("InvalidAction", 400),
    "ldap.refused": S3Error("AccessDenied", 403),
    "ldap.tls_needed": S3Error("AccessDenied", 403),
    "ldap.unavailable": S3Error("IDPCommunicationError", 400),
    "s3.expired_token": S3Error("ExpiredToken", 403),
    "s3.invalid_access_key": S3Error("InvalidClientTokenId", 403),
    "s3.invalid_token": S3Error("InvalidClientTokenId", 403),
    "s3.malformed_xml": S3Error("ValidationError", 400, "The request is too large."),
    "s3.slow_down": S3Error("Throttling", 400),
    "sts.access_denied": S3Error("AccessDenied", 403),
    "sts.expired_identity_token": S3Error("ExpiredTokenException", 400),
    "sts.invalid_action": S3Error("InvalidAction", 400),
    "sts.invalid_identity_token": S3Error("InvalidIdentityToken", 400),
    "sts.provider": S3Error("IDPCommunicationError", 400),
    "sts.too_large": S3Error("PackedPolicyTooLarge", 400),
    "sts.unsigned": S3Error("MissingAuthenticationToken", 403),
    "sts.validation": S3Error("ValidationError", 400),
}


def read_parameters(head: RequestHead, body: bytes) -> Mapping[str, str]:
    """Merges and validates the query and form parameters. Raises InvalidArgument, for example for an unknown Action."""
    try:
        form = parse_qsl(body.decode(), keep_blank_values=True, errors="strict", max_num_fields=QUERY_PAIRS_MAX)
    except ValueError:
        raise _validation_error("The body is not a URL-encoded form in UTF-8.") from None
    pairs = [pair for pair in (*head.pairs, *form) if not pair[0].startswith("X-Amz-")]
    parameters = dict(pairs)
    if len(parameters) < len(set(pairs)):
        raise _validation_error("A parameter has two values.")
    if (action := parameters.get("Action", "")) not in _PARAMETERS:
        raise InvalidArgument("sts.invalid_action", f"Action must be one of {', '.join(_PARAMETERS)}.")
    for name, value in parameters.items():
        if value and name not in {"Action", "Version", *_PARAMETERS[action]}:
            if action == LDAP_IDENTITY:  # the name could be the rest of a password with an unescaped &
                raise _validation_error(
                    f"Only these parameters are supported: {', '.join(sorted(_PARAMETERS[action]))}."
                )
            raise _validation_error(f"The parameter {name[:64]} is not supported.")
    return parameters


def parse_session_request(parameters: Mapping[str, str]) -> SessionRequest:
    """Parses the requested session's role, name, duration and policy. Raises InvalidArgument sts.validation."""
    name, seconds, arn = (parameters.get(key, "") for key in ("RoleSessionName", "DurationSeconds", "RoleArn"))
    if name and not _NAME.fullmatch(name):
        raise _validation_error("RoleSessionName must have 2 to 64 letters, digits or characters of _+=,.@-")
    if seconds and parse_number(seconds) is None:
        raise _validation_error("DurationSeconds must be a whole number.")
    return SessionRequest(
        role_arn="" if arn == _NO_ROLE else arn,
        name=name or "session",
        seconds=parse_number(seconds),
        policy=parameters.get("Policy", ""),
    )


def render_session_result(issued: Issued) -> str:
    session, claims = issued.session, dict(issued.session.claims)
    parts = {
        "AccessKeyId": issued.access_key,
        "SecretAccessKey": session.secret,
        "SessionToken": issued.token,
        "Expiration": iso_date(session.expires_unix_ms),
    }
    result = _render_group("Credentials", parts)
    if session.role:
        result += _render_group(
            "AssumedRoleUser", {"Arn": _format_role_arn(session), "AssumedRoleId": _format_role_id(session)}
        )
    claim_names = {"SubjectFromWebIdentityToken": "sub", "Audience": "aud", "Provider": "iss"}
    return result + "".join(element(name, claims[claim][0]) for name, claim in claim_names.items() if claims.get(claim))


def render_identity_result(user: str, session: Session | None, rights: Rights | None = None) -> str:
    (path,) = dict(rights.principal_keys if rights else ()).get(PRINCIPAL_PATH, ("/",))
    arn = f"arn:aws:iam::{ACCOUNT}:user{path}{user}"
    if session is not None and session.role:
        arn, user = _format_role_arn(session), _format_role_id(session)
    return element("Arn", arn) + element("UserId", user) + element("Account", ACCOUNT)


def render_sts_response(action: str, result: str, request_id: str) -> bytes:
    content = f"<{action}Result>{result}</{action}Result>" + _render_group(
        "ResponseMetadata", {"RequestId": request_id}
    )
    return _render_document(f"{action}Response", content)


def error_response(error: DwError, request_id: str) -> tuple[S3Error, bytes]:
    answer = _ERRORS.get(error.code) or s3_error(error)
    kind = "Sender" if answer.status < 500 else "Receiver"
    parts = {"Type": kind, "Code": answer.code, "Message": answer.message or error.message}
    return answer, _render_document("ErrorResponse", _render_group("Error", parts) + element("RequestId", request_id))


def _format_role_arn(session: Session) -> str:
    return f"arn:aws:sts::{ACCOUNT}:assumed-role/{session.role}/{session.name}"


def _format_role_id(session: Session) -> str:
    return f"{session.role}:{session.name}"


def _render_group(name: str, parts: Mapping[str, str]) -> str:
    return f"<{name}>{''.join(element(*field) for field in parts.items())}</{name}>"


def _render_document(root: str, content: str) -> bytes:
    return f'{DECLARATION}<{root} xmlns="{_NAMESPACE}">{content}</{root}>'.encode()


def _validation_error(message: str) -> InvalidArgument:
    return InvalidArgument("sts.validation", message)
