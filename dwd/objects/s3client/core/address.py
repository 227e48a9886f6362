"""Computes the host and the path prefix of the requests to a bucket.

Source: AWS "Virtual hosting of buckets", "Amazon S3 endpoints and quotas".
"""

import re
from dataclasses import replace
from urllib.parse import urlsplit

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.objects.s3protocol.encoding import encode

AWS_REGION = "us-east-1"
"""The default region for remote S3 servers. From this region, AWS can locate any bucket."""
_AWS_DOMAINS = {"cn": "amazonaws.com.cn", "eusc": "amazonaws.eu"}
"""The domains of the AWS partitions that have their own, by the first word of a region's name."""
_PORTS = {"https": 443, "http": 80}
_HOST = re.compile(r"[a-z0-9._:%-]+")
_URL_CHARACTERS_MAX = 255


@frozen
class ServerAddress:
    """The address of an S3 server. `endpoint` is empty for AWS, whose host follows from the region."""

    endpoint: str = ""
    region: str = AWS_REGION
    virtual_host: bool = False
    """Whether the bucket name goes into the host name.

    For AWS, a bucket name without dots goes there even if this is False. A name with dots would not match AWS's TLS
    certificate.
    """

    @property
    def is_aws(self) -> bool:
        return not self.endpoint

    def with_region(self, region: str) -> ServerAddress:
        """Returns the address of the same server for another region."""
        return replace(self, region=region)

    def origin_and_path(self, bucket: str) -> tuple[str, str]:
        """Returns the bucket's origin (scheme and host) and the path that precedes object keys.

        An empty `bucket` addresses the server itself.
        """
        scheme, host = self._get_scheme_and_host()
        if not bucket:
            return f"{scheme}://{host}", "/"
        if self.virtual_host or (self.is_aws and "." not in bucket):
            return f"{scheme}://{bucket}.{host}", "/"
        return f"{scheme}://{host}", f"/{encode(bucket)}/"

    def _get_scheme_and_host(self) -> tuple[str, str]:
        if self.is_aws:
            suffix = _AWS_DOMAINS.get(self.region.partition("-")[0], "amazonaws.com")
            return "https", f"s3.{self.region}.{suffix}"
        parts = urlsplit(self.endpoint)
        return parts.scheme, parts.netloc


def normalize_endpoint(url: str) -> str:
    """Returns the endpoint normalized for `ServerAddress`. Raises InvalidArgument remote.endpoint."""
    try:
        parts = urlsplit(url if "://" in url else f"https://{url}")
        port = parts.port
    except ValueError:
        raise _invalid_endpoint_error(url) from None
    scheme, host = parts.scheme.lower(), (parts.hostname or "").lower()
    extra = parts.username or parts.password or parts.path.strip("/") or parts.query or parts.fragment
    if scheme not in _PORTS or not _HOST.fullmatch(host) or extra or len(url) > _URL_CHARACTERS_MAX:
        raise _invalid_endpoint_error(url)
    host = f"[{host}]" if ":" in host else host
    return f"{scheme}://{host}" if port in {None, _PORTS[scheme]} else f"{scheme}://{host}:{port}"


def _invalid_endpoint_error(url: str) -> InvalidArgument:
    return InvalidArgument(
        "remote.endpoint",
        f"{_strip_userinfo(url)[:100]!r} is not a valid S3 endpoint",
        hint="use a URL such as https://minio.example.com:9000, without a bucket or credentials",
    )


def _strip_userinfo(url: str) -> str:
    """Removes everything before an "@", since it may be a secret."""
    return url.rpartition("@")[2]
