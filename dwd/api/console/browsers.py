"""Protects the console from cross-site attacks with headers, cookies and origin checks.

Source: OWASP's cheat sheets on CSRF and session management; W3C Fetch Metadata; RFC 6265.
Hazard: browsers treat all ports of a host as one site, and the S3 port serves HTML that users stored. A script in such
HTML could call the console with the session cookie, despite SameSite. So the origin of every request is checked too.
"""

import hmac
import ipaddress
from collections.abc import Mapping

from dwd.api.console.options import ROOT, ConsoleOptions
from dwd.base.errors import PermissionDenied
from dwd.net.http.sockets import host_name

CSRF_HEADER = "x-csrf-token"
COOKIES_MAX = 8
POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; "
    "frame-src blob:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)
STORED_POLICY = "default-src 'none'; sandbox; frame-ancestors 'none'"
"""The content security policy for stored objects, which must never run as console pages."""
HEADERS = {
    "Content-Security-Policy": POLICY,
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "same-origin",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}


def require_host(host: str, options: ConsoleOptions, *, secure: bool) -> None:
    """Raises PermissionDenied for an unknown Host header, to prevent DNS rebinding.

    Over TLS, any host name is accepted, because the browser has already checked it against the certificate.
    """
    name = host_name(host)
    if name and (secure or name == "localhost" or name in options.hosts or _is_ip_address(name)):
        return
    hint = "use the node's IP address, or set [console] url"
    raise PermissionDenied("console.host", "the console is not served under this host name", hint=hint)


def origin(headers: Mapping[str, str], *, secure: bool) -> str:
    """Returns the origin under which the browser has reached the console."""
    return f"{'https' if secure else 'http'}://{headers.get('host', '')}".lower()


def require_origin(method: str, headers: Mapping[str, str], *, secure: bool) -> None:
    """Raises PermissionDenied for a cross-site request, unless it only follows a link."""
    own = origin(headers, secure=secure)
    foreign = headers.get("sec-fetch-site", "none") not in {"same-origin", "none"}
    if method in {"GET", "HEAD"}:
        follows_link = headers.get("sec-fetch-dest") == "document"
        allowed = follows_link or (not foreign and headers.get("origin", own).lower() == own)
    else:
        allowed = not foreign and headers.get("origin", "").lower() == own
    if not allowed:
        hint = "configure any proxy in front of the console to forward the Host header"
        raise PermissionDenied("console.cross_site", "cross-site request rejected", hint=hint)


def require_token(sent: str, expected: str) -> None:
    """Raises PermissionDenied unless the request carries the CSRF token of its session."""
    if not hmac.compare_digest(sent.encode(errors="replace"), expected.encode()):
        raise PermissionDenied("console.csrf", "this page belongs to another session", hint="reload the page")


def cookie_name(options: ConsoleOptions, *, secure: bool) -> str:
    """Returns the session cookie's name. The `__Secure-` prefix keeps pages without TLS from setting it."""
    return f"{'__Secure-' if secure else ''}dwd-{options.node}"


def cookies(headers: Mapping[str, str], name: str) -> list[str]:
    """Returns all values sent for a cookie name.

    There can be several, because a server on another port of the same host may have set a cookie with that name.
    """
    pairs = (pair.strip().partition("=") for pair in headers.get("cookie", "").split(";"))
    return [value for key, _, value in pairs if key == name][:COOKIES_MAX]


def session_cookie(options: ConsoleOptions, secret: str, secure: bool) -> dict[str, str]:
    return build_cookie_header(cookie_name(options, secure=secure), secret, secure=secure)


def build_cookie_header(name: str, secret: str, *, secure: bool, seconds: int = 0) -> dict[str, str]:
    """Returns the header that sets the cookie, or removes it when `secret` is empty.

    SameSite is Lax, so that a user who follows a link from a notification stays signed in. This is safe because no GET
    request changes anything.
    """
    flags = ("; Secure" if secure else "") + ("" if secret and not seconds else f"; Max-Age={seconds}")
    return {"Set-Cookie": f"{name}={secret}; Path={ROOT}; HttpOnly; SameSite=Lax{flags}"}


def _is_ip_address(name: str) -> bool:
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True
