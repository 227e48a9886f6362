"""Serves a bucket as a static website, and handles the operations on its website configuration.

Invariant: website requests are anonymous and read-only. Each object read is authorized and audited as in GetObject.

Source: AWS "Website endpoints", "Configuring an index document".
"""

import string
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from urllib.parse import quote

from dwd.api.s3.core.locations import object_path
from dwd.api.s3.core.object_headers import REDIRECT
from dwd.api.s3.errors import s3_error
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.api.s3.operations import object_get, object_head
from dwd.api.s3.website.configuration import HOST, KIND, Website, decode_website, read_website, website_document
from dwd.base.errors import DwError, InvalidArgument, NotFound, PermissionDenied
from dwd.base.json_form import to_json
from dwd.base.units import KIB
from dwd.net.middleware.request import Effect
from dwd.objects.s3protocol.encoding import encode

DOCUMENT_BYTES_MAX = 128 * KIB
_ABSENT = (NotFound, PermissionDenied)
"""The errors that may mean a missing key.

For a missing key, a caller who may not list the bucket gets PermissionDenied instead of NotFound.
"""


async def handle_get(exchange: Exchange) -> Reply:
    """GET /bucket?website: GetBucketWebsite."""
    return xml_reply(website_document(_require_website(exchange, await exchange.read_document(KIND))))


async def handle_put(exchange: Exchange) -> Reply:
    await exchange.store_document(KIND, to_json(await exchange.parse_body(read_website, DOCUMENT_BYTES_MAX)))
    return Reply()


async def handle_delete(exchange: Exchange) -> Reply:
    await exchange.store_document(KIND, b"")
    return Reply(status=204)


async def handle_page(exchange: Exchange) -> Reply:
    """Serves a GET or HEAD under the website domain."""
    head = exchange.head
    if head.method not in {"GET", "HEAD"}:
        raise InvalidArgument("s3.method_not_allowed", "A website can only be read.", allow="GET, HEAD")
    _ = await exchange.objects.bucket(exchange.caller, head.bucket, action=None, deadline=exchange.deadline())
    site = _require_website(exchange, exchange.objects.known_document(head.bucket, KIND))
    if site.redirect_all:
        return _build_redirect(exchange, site.redirect_all, encode(head.key, keep="/"))
    if routed := _apply_routing_rules(exchange, site):
        return routed
    is_folder = not head.key or head.key.endswith("/")
    try:
        reply = await _read_page(exchange, head.key + site.index if is_folder else head.key, head.headers, head.method)
    except DwError as error:
        if (
            isinstance(error, _ABSENT)
            and not is_folder
            and await _try_read_page(exchange, f"{head.key}/{site.index}", "HEAD")
        ):
            folder = f"{object_path('', head.key)}/"
            return Reply(status=302, headers={"Location": _add_query(folder, head.raw_query)})
        return await _handle_error(exchange, site, error)
    if location := reply.headers.get(REDIRECT):
        if reply.stream is not None:
            await reply.stream.aclose()
        return Reply(status=301, headers={"Location": quote(location, safe=string.punctuation, errors="replace")})
    return reply


async def _handle_error(exchange: Exchange, site: Website, error: DwError) -> Reply:
    """Returns the website's redirect or error page for `error`, or raises the error if there is none."""
    status = s3_error(error).status
    if routed := _apply_routing_rules(exchange, site, status):
        return routed
    if not (
        site.error
        and isinstance(error, _ABSENT)
        and (page := await _try_read_page(exchange, site.error, exchange.head.method))
    ):
        raise error
    return replace(
        page, status=status, headers={name: text for name, text in page.headers.items() if name.startswith("Content-")}
    )


def _apply_routing_rules(exchange: Exchange, site: Website, status: int = 0) -> Reply | None:
    key = exchange.head.key
    rule = next((rule for rule in site.rules if rule.applies(key, status)), None)
    return _build_redirect(exchange, rule.redirect, rule.redirect_path(key)) if rule else None


def _build_redirect(exchange: Exchange, redirect: Mapping[str, str], target: str) -> Reply:
    scheme = redirect.get("Protocol") or ("https" if exchange.has_tls else "http")
    if not HOST.fullmatch(host := redirect.get("HostName") or exchange.head.headers["host"]):
        raise InvalidArgument("s3.invalid_request", "The Host header is not valid.")
    location = _add_query(f"{scheme}://{host}/{target}", exchange.head.raw_query)
    return Reply(status=int(redirect.get("HttpRedirectCode", 301)), headers={"Location": location})


def _add_query(url: str, query: str) -> str:
    """Appends the request's query string to the URL's existing query, before any #fragment."""
    if not query:
        return url
    start, mark, fragment = url.partition("#")
    escaped = encode(query, keep=string.punctuation.replace("#", ""))
    return f"{start}{'&' if '?' in start else '?'}{escaped}{mark}{fragment}"


async def _try_read_page(exchange: Exchange, key: str, method: str) -> Reply | None:
    with suppress(NotFound, PermissionDenied, InvalidArgument):
        return await _read_page(exchange, key, {}, method)
    return None


async def _read_page(exchange: Exchange, key: str, headers: Mapping[str, str], method: str) -> Reply:
    inner = replace(exchange, head=replace(exchange.head, key=key, headers=headers))
    async with exchange.authorize_extra_object(Effect.READ, inner.head.bucket, key, ""):
        return await (object_head.handle if method == "HEAD" else object_get.handle)(inner)


def _require_website(exchange: Exchange, stored: bytes) -> Website:
    if not stored:
        message = "The specified bucket does not have a website configuration"
        raise NotFound("s3.no_website", message, bucket=exchange.head.bucket)
    return decode_website(stored)
