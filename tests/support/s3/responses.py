"""Responses of another S3 server."""

from dwd.objects.values import CompletedPart
from tests.contract.remote_bucket_contract import md5, pattern
from tests.support.fakes.scripted_server import MODIFIED, Scripted

BODY = pattern(300_000)
PARTS = (CompletedPart(number=1, etag=md5(b"1")),)


def an_object(
    body: bytes = BODY, *, etag: str = "", cut: int | None = None, status: int = 200, **headers: str
) -> Scripted:
    said = {"etag": f'"{etag or md5(body)}"', "last-modified": MODIFIED}
    return Scripted(
        status=status, body=body, headers=said | {n.replace("_", "-"): v for n, v in headers.items()}, cut=cut
    )


def a_page(*keys: str, more: str = "") -> Scripted:
    rows = "".join(
        f"<Contents><Key>{key}</Key><LastModified>2009-10-28T22:32:00Z</LastModified><Size>1</Size></Contents>"
        for key in keys
    )
    truncated = f"<IsTruncated>{'true' if more else 'false'}</IsTruncated>"
    token = f"<NextContinuationToken>{more}</NextContinuationToken>" if more not in {"", "-"} else ""
    return Scripted(body=f"<ListBucketResult>{truncated}{token}{rows}</ListBucketResult>".encode())
