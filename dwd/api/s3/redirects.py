"""Redirects an S3 client to another region, if this region does not serve the client's request.

Source: AWS "Request redirection and the REST API".
"""

from urllib.parse import quote, urlencode

from dwd.api.s3.core.locations import object_path
from dwd.api.s3.exchange import Exchange
from dwd.base.errors import Conflict, DwError

_SERVED_ELSEWHERE = frozenset({"geo.bucket_elsewhere", "geo.region_closed", "geo.region_removed"})
_SIGNATURES = frozenset({"X-Amz-Signature", "Signature"})
"""The signature parameters, which are removed from redirect URLs.

They are valid only for this host, and must not reach logs.
"""


def find_region_redirect(exchange: Exchange, error: DwError) -> Conflict | None:
    """Returns a redirect to raise instead of `error`, if one applies. Its location is a path-style URL."""
    head = exchange.head
    if error.code not in _SERVED_ELSEWHERE or error.fields.get("bucket", head.bucket) != head.bucket:
        return None  # the latter is about the source of a copy, which the other region may lack too
    if not (url := exchange.objects.serving_url(head.bucket)):
        return None
    path = object_path(head.bucket, head.key)
    safe_pairs = [
        pair for pair in head.pairs if pair[0] not in _SIGNATURES and not pair[0].lower().endswith("customer-key")
    ]
    query = urlencode(safe_pairs, quote_via=quote)
    return Conflict(
        "s3.temporary_redirect",
        error.message,
        bucket=head.bucket,
        endpoint=url.partition("://")[2],
        location=f"{url}{path}?{query}" if query else url + path,
    )
