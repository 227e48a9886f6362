"""Tells a signature that was made for another HTTP method from one that was made with a wrong secret.

Download tools send HEAD to links that are signed for GET, and caching proxies turn HEAD into GET. Such a request is
refused, but its signer knew the secret, so it must not count as a guess.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from dwd.api.s3.core.head import RequestHead
from dwd.base.errors import Unauthenticated

_METHODS = ("GET", "HEAD", "PUT", "POST", "DELETE")


def check_signed_method(head: RequestHead, verify: Callable[[RequestHead], None]) -> None:
    """Raises Unauthenticated s3.signed_for_other_method if `verify` accepts the request with another method."""
    for method in _METHODS:
        if method != head.method and _is_valid(replace(head, method=method), verify):
            message = f"The request signature does not match. It was made for {method}, not for {head.method}."
            raise Unauthenticated("s3.signed_for_other_method", message)


def _is_valid(head: RequestHead, verify: Callable[[RequestHead], None]) -> bool:
    with suppress(Unauthenticated):
        verify(head)
        return True
    return False
