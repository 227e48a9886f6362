"""Renders an error in the format that the client expects: S3 XML, STS XML, MinIO's JSON, or an HTML page."""

from dwd.api.s3.core.routing import Operation
from dwd.api.s3.core.sigv4 import is_signed_for_iam
from dwd.api.s3.errors import S3Error, error_document, error_headers, s3_error
from dwd.api.s3.exchange import XML_TYPE, Reply
from dwd.api.s3.minio.endpoints import render_admin_error
from dwd.api.s3.sts.dispatch import render_iam_error
from dwd.api.s3.sts.documents import error_response
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.errors import Busy, DwError
from dwd.objects.s3protocol.xml_write import element


def error_reply(error: DwError, target: str, record: AccessRecord, *, region: str = "") -> Reply:
    """Builds the error response, and stores the error codes in `record`.

    `region` is the one that signatures must name, if any. It goes into a header, since a reply to HEAD has no body.
    """
    answer, content_type = s3_error(error), XML_TYPE
    if record.operation == Operation.STS.value:
        render = render_iam_error if record.head and is_signed_for_iam(record.head) else error_response
        answer, document = render(error, record.request_id)
    elif record.operation == Operation.MINIO_ADMIN.value:
        (answer, document), content_type = render_admin_error(error, record.request_id), "application/json"
    elif record.operation == Operation.WEBSITE.value:
        document, content_type = _render_error_page(error, answer, record.request_id), "text/html; charset=utf-8"
    else:
        document = error_document(error, answer, resource=target.partition("?")[0], request_id=record.request_id)
    record.error, record.s3_error = error.code, answer.code
    headers = {"Content-Type": content_type, **error_headers(error, answer)}
    if region and answer.status >= 400:
        headers["x-amz-bucket-region"] = region
    return Reply(status=answer.status, headers=headers, body=document)


def build_overload_response(request_id: str) -> bytes:
    """Returns the raw 503 response for connections over the limit."""
    error = Busy("s3.slow_down", "Please reduce your request rate.")
    document = error_document(error, s3_error(error), resource="", request_id=request_id)
    head = (
        f"HTTP/1.1 503 Slow Down\r\nContent-Type: {XML_TYPE}\r\nContent-Length: {len(document)}\r\n"
        "Retry-After: 1\r\nConnection: close\r\n\r\n"
    )
    return head.encode() + document


def _render_error_page(error: DwError, answer: S3Error, request_id: str) -> bytes:
    title = f"{answer.status} {answer.code}"
    content = (
        element("h1", title) + element("p", answer.message or error.message) + element("p", f"Request {request_id}")
    )
    return f'<!DOCTYPE html>\n<html lang="en">{element("title", title)}{content}</html>\n'.encode()
