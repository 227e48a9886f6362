"""Builds the object and redirect URLs in responses.

Hazard: any client can forge Forwarded and X-Forwarded-* headers. They must affect only the URLs in that client's own
response.

Source: RFC 7239 (Forwarded); RFC 3986 section 5.2.4 (dot segments); AWS "POST Object".
"""

import re
import string
from collections.abc import Mapping
from urllib.parse import quote, urlencode, urlsplit

from dwd.api.s3.core.head import bucket_of_host
from dwd.objects.s3protocol.encoding import encode

_SCHEMES = ("http", "https")
_AUTHORITY = re.compile(r"([A-Za-z0-9._-]{1,255}|\[[0-9A-Fa-f:.]{2,45}\])(:[0-9]{1,5})?")
_DOTS = frozenset({".", ".."})


def object_url(headers: Mapping[str, str], bucket: str, key: str, *, domains: tuple[str, ...], tls: bool) -> str:
    """Returns the object's URL at the address that the client used.

    Returns only the path if the request names no valid host.
    """
    host = headers.get("host", "")
    path = object_path("" if bucket_of_host(host, domains) else bucket, key)
    scheme = _read_forwarded(headers, "proto").lower()
    if scheme not in _SCHEMES:
        scheme = "https" if tls else "http"
    forwarded_host = _read_forwarded(headers, "host")
    # A proxy that passes Host on may leave the port out of its own header.
    if _AUTHORITY.fullmatch(forwarded_host) and not host.startswith(forwarded_host + ":"):
        host = forwarded_host
    return f"{scheme}://{host}{path}" if _AUTHORITY.fullmatch(host) else path


def object_path(bucket: str, key: str) -> str:
    """Returns an object's URL path, encoded so that clients and proxies do not alter it by normalizing it.

    Pass "" as `bucket` for a virtual-hosted URL.
    """
    if key in _DOTS:
        return f"/{bucket}%2F{key}" if bucket else "/" + "%2E" * len(key)
    is_plain = "//" not in f"/{key}" and _DOTS.isdisjoint(key.split("/"))
    return "/" + "/".join(filter(None, (bucket, encode(key, keep="/" if is_plain else ""))))


def redirect_url(target: str, parameters: Mapping[str, str]) -> str:
    """Appends query parameters to a form's redirect target. Returns "" unless it is a valid HTTP(S) URL."""
    try:
        url = urlsplit(quote(target.strip(), safe=string.punctuation))
    except ValueError:
        return ""
    if url.scheme not in _SCHEMES or not url.netloc or not target.isprintable():
        return ""
    return url._replace(query="&".join(filter(None, (url.query, urlencode(parameters))))).geturl()


def _read_forwarded(headers: Mapping[str, str], name: str) -> str:
    """Returns a Forwarded or X-Forwarded-* value from the proxy nearest to the client, or "" if there is none."""
    for pair in headers.get("forwarded", "").partition(",")[0].split(";"):
        parameter, _, value = pair.strip().partition("=")
        if parameter.lower() == name:
            return value.strip('"')
    return headers.get(f"x-forwarded-{name}", "").partition(",")[0].strip()
