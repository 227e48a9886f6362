"""Handles PostObject, the browser form upload. Form fields take the place of a PUT's headers.

Source: AWS "POST Object".
"""

from collections.abc import Mapping
from contextlib import nullcontext
from dataclasses import replace

from dwd.api.s3.body import BodySource, body_timeout
from dwd.api.s3.core.access_lists import read_acl_headers
from dwd.api.s3.core.digest_headers import checksum_headers, read_digests
from dwd.api.s3.core.documents import etag_element
from dwd.api.s3.core.encryption import encryption_headers, parse_encryption_headers
from dwd.api.s3.core.forms import Form, FormReader, parse_boundary
from dwd.api.s3.core.locations import redirect_url
from dwd.api.s3.core.object_headers import reject_unsupported_headers
from dwd.api.s3.core.payload import Framing, PayloadPlan, plan_payload
from dwd.api.s3.core.post_policy import SizeRange, check_policy
from dwd.api.s3.core.tagging import OBJECT_TAGS_MAX, encode_tags, read_tags
from dwd.api.s3.core.versions import new_version_headers
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.api.s3.minio.headers import drop_empty_headers
from dwd.api.s3.minio.keys import normalize_key, require_unambiguous
from dwd.api.s3.minio.options import check_fields
from dwd.api.s3.operations.write_headers import parse_upload_headers
from dwd.base.errors import InvalidArgument
from dwd.objects.authorisation import EXPECTED_OWNER
from dwd.objects.core.names import KEY
from dwd.objects.s3protocol.signing import UNSIGNED_PAYLOAD
from dwd.objects.s3protocol.xml_write import document, element
from dwd.objects.values import Caller, ObjectInfo
from dwd.runtime.turns import run_in_steps

_HEADERS = (
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
    "expires",
    "x-amz-",
)
_REQUEST_HEADERS = ("referer", "user-agent", EXPECTED_OWNER)
"""Headers that are taken from the HTTP request and override form fields."""
_STATUSES = {"200": 200, "201": 201}


class FormFile:
    """The file in an upload form. It serves as a BodySource once `read_form` has returned."""

    ready = False

    def __init__(self, source: BodySource, boundary: bytes) -> None:
        """Wraps `source`, which supplies the whole multipart form, including the fields before the file."""
        self._source = source
        self._reader = FormReader(boundary)
        self._first = b""
        self._bytes_read = 0
        self.allowed: SizeRange | None = None
        """The file size range that `read` enforces."""

    async def read_form(self, seconds: float | None = None) -> Form:
        """Reads the form fields that precede the file, within `seconds` if given. Raises InvalidArgument."""
        async with nullcontext() if seconds is None else body_timeout(seconds):
            while self._reader.form is None:
                data = await self._source.read()
                if not data:
                    raise self._reader.missing_file_error()
                self._first = self._reader.feed(data)
        return self._reader.form

    async def read(self) -> bytes:
        """Returns the file's next bytes. Raises like BodySource, or InvalidArgument if the size is out of range."""
        piece, self._first = self._first, b""
        while not piece and not self._reader.ended:
            data = await self._source.read()
            if not data:
                raise InvalidArgument("s3.incomplete_body", "The form ended before its closing boundary.")
            piece = self._reader.feed(data)
        self._bytes_read += len(piece)
        if self.allowed is not None and self._bytes_read > self.allowed.most:
            raise InvalidArgument(
                "s3.entity_too_large",
                "Your proposed upload exceeds the maximum allowed size",
                max_size_allowed=self.allowed.most,
            )
        if not piece:
            await self._finish_file(self.allowed)
        return piece

    async def _finish_file(self, allowed: SizeRange | None) -> None:
        if allowed is not None and self._bytes_read < allowed.least:
            raise InvalidArgument(
                "objects.part_too_small",
                "Your proposed upload is smaller than the minimum allowed size",
                min_size_allowed=allowed.least,
            )
        while await self._source.read():  # drain the rest, so that the connection can be used again
            continue


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    size = plan_payload(head.headers, UNSIGNED_PAYLOAD, own_checksum=False).length
    if size is None:
        raise InvalidArgument("s3.missing_content_length", "You must provide the Content-Length HTTP header.")
    file = FormFile(exchange.source, parse_boundary(head.headers.get("content-type", "")))
    form = await file.read_form()
    check_fields(form.fields, exchange.operation)
    if not form.key:
        raise InvalidArgument("s3.invalid_argument", "Bucket POST must contain a field named 'key'.")
    KEY.check(form.key)
    request, key = exchange.request, normalize_key(exchange.objects, head.bucket, form.key)
    request.key, request.headers = key, {**head.headers, **form.fields}
    caller = await exchange.authenticator.authenticate_form(form.fields, exchange.caller, request)
    if "policy" in form.fields:
        now_ms = exchange.clock.unix_ms()
        file.allowed = check_policy(form.fields["policy"], form, bucket=head.bucket, now_ms=now_ms)
    await exchange.middleware.admit(request)
    if key != form.key:
        await require_unambiguous(exchange, head.bucket, form.key)
    headers = await _convert_fields_to_headers(form)
    if exchange.objects.is_minio_compatible(head.bucket):
        headers = drop_empty_headers(headers)
    reject_unsupported_headers(headers)
    upload = replace(exchange, head=replace(head, key=key, headers=headers))
    plan = PayloadPlan(framing=Framing.PLAIN, length=None, sha256=None, declared=read_digests(headers), trailers=False)
    body = exchange.body_from(file, plan)
    info = await exchange.objects.put(
        _attach_form_headers(caller, headers),
        head.bucket,
        key,
        body,
        headers=parse_upload_headers(upload),
        acl=read_acl_headers(headers),
        encryption=parse_encryption_headers(headers, secure=exchange.allows_customer_keys),
        deadline=exchange.deadline(size),
    )
    request.size, request.sample = info.size, body.sample
    return _build_reply(exchange, form, info)


async def _convert_fields_to_headers(form: Form) -> dict[str, str]:
    """Converts the form's fields into the equivalent PUT headers. Raises InvalidArgument."""
    headers = {name: value for name, value in form.fields.items() if name.startswith(_HEADERS)}
    if form.content_type:
        headers.setdefault("content-type", form.content_type)
    if "acl" in form.fields:
        headers["x-amz-acl"] = form.fields["acl"]
    if "tagging" in form.fields:
        tags = await run_in_steps(read_tags(form.fields["tagging"].encode(), OBJECT_TAGS_MAX))
        headers["x-amz-tagging"] = encode_tags(tags).decode()
    return headers


def _attach_form_headers(caller: Caller, headers: Mapping[str, str]) -> Caller:
    """Returns the caller with the form's headers, so that policy conditions apply to what will be stored."""
    sent = caller.facts.headers
    overrides = {name: sent[name] for name in _REQUEST_HEADERS if name in sent}
    return replace(caller, facts=replace(caller.facts, headers={**headers, **overrides}))


def _build_reply(exchange: Exchange, form: Form, info: ObjectInfo) -> Reply:
    """Builds the response that the form requests: a redirect, an XML document or an empty body."""
    headers = {
        "ETag": f'"{info.etag}"',
        "Location": exchange.url_of(info.key),
        **(checksum_headers(info.checksum) if info.checksum is not None else {}),
        **encryption_headers(info.encryption, form.fields, info.headers.kms),
        **new_version_headers(info.version),
    }
    target = form.fields.get("success_action_redirect") or form.fields.get("redirect", "")
    if location := redirect_url(target, {"bucket": info.bucket, "key": info.key, "etag": headers["ETag"]}):
        return Reply(status=303, headers={**headers, "Location": location})
    status = _STATUSES.get(form.fields.get("success_action_status", ""), 204)
    if status != 201:
        return Reply(status=status, headers=headers)
    result = document(
        "PostResponse",
        element("Location", headers["Location"]),
        element("Bucket", info.bucket),
        element("Key", info.key),
        etag_element(info.etag),
        namespace=False,
    )
    return xml_reply(result, headers, status=201)
