"""Separates the requests of the IAM API from those of STS, and renders their errors. `dwd.api.iam` answers them."""

import hashlib

from dwd.api.s3.core.sigv4 import is_signed_for_iam
from dwd.api.s3.errors import S3Error
from dwd.api.s3.exchange import Exchange, Reply
from dwd.api.s3.sts.documents import error_response
from dwd.api.s3.sts.handler import handle_sts
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.escaping import escape_invisible
from dwd.base.units import KIB
from dwd.objects.s3protocol.xml_write import DECLARATION, element

IAM_BODY_BYTES_MAX = 128 * KIB
_CODES_BY_ERROR = {
    ("AccessDenied", 403): ("iam.denied",),
    ("ConcurrentModification", 409): ("iam.changed",),
    ("DeleteConflict", 409): ("iam.in_use", "meta.user_owns_buckets"),
    ("EntityAlreadyExists", 409): ("iam.exists", "meta.user_exists"),
    ("LimitExceeded", 409): ("iam.limit", "iam.too_many", "meta.users", "meta.access_keys"),
    ("NoSuchEntity", 404): ("iam.not_found", "key.not_found", "meta.no_such_user", "meta.no_such_access_key"),
    ("ValidationError", 400): ("iam.invalid", "iam.bad_name", "iam.bad_role", "user.bad_name"),
}
_ERRORS = {code: S3Error(*error) for error, codes in _CODES_BY_ERROR.items() for code in codes}


async def handle_sts_or_iam(exchange: Exchange) -> Reply:
    if not is_signed_for_iam(exchange.head):
        return await handle_sts(exchange)
    if exchange.iam is None:
        raise InvalidArgument("s3.not_implemented", "This server does not offer IAM.")
    body = await exchange.body().read_all(IAM_BODY_BYTES_MAX)
    digest = hashlib.sha256(body).hexdigest()
    credential = await exchange.authenticator.authenticate_sts(exchange.head, digest, exchange.request)
    return await (await exchange.iam())(exchange, credential, body)


def render_iam_error(error: DwError, request_id: str) -> tuple[S3Error, bytes]:
    answer = _ERRORS.get(error.code) or error_response(error, request_id)[0]
    message = answer.message or (f"{error.message.removesuffix('.')}; {error.hint}" if error.hint else error.message)
    parts = element("Type", "Sender" if answer.status < 500 else "Receiver") + element("Code", answer.code)
    content = f"<Error>{parts}{element('Message', escape_invisible(message))}</Error>"
    return answer, render_iam_document("ErrorResponse", content + element("RequestId", request_id))


def render_iam_document(root: str, content: str) -> bytes:
    return f'{DECLARATION}<{root} xmlns="https://iam.amazonaws.com/doc/2010-05-08/">{content}</{root}>'.encode()
