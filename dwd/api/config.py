"""The sections of dwd.toml for the S3 API, the REST API and the console."""

from collections.abc import Callable
from enum import Enum
from typing import Annotated

from pydantic import BeforeValidator, Field, IPvAnyNetwork, TypeAdapter, ValidationError, model_validator

from dwd.base import limits
from dwd.base.errors import InvalidArgument
from dwd.base.units import GIB, KIB, MIB
from dwd.base.validation.rules import Rule
from dwd.blocks.placement.core.profiles import parse_profile
from dwd.runtime.config.sections import Section, split_list
from dwd.runtime.config.values import Auto, Size, TextRules
from dwd.runtime.resources import choose_worker_count


def _is_profile(name: str) -> bool:
    try:
        parse_profile(name)
    except InvalidArgument:
        return name == "auto"
    return True


_PROFILE = Rule(name="profile", allowed="a profile name, such as rs-4-2, replica-3 or auto", holds=_is_profile)


class SignatureV2(Enum):
    """Where Signature Version 2 is accepted."""

    AUTO = "auto"
    ALWAYS = "true"
    NEVER = "false"


def _parse_signature_v2(value: object) -> object:
    """Parses the signature_v2 setting: "auto", or any spelling of a boolean, such as `true` or "1"."""
    if isinstance(value, SignatureV2) or value == SignatureV2.AUTO.value:
        return value
    try:
        return SignatureV2.ALWAYS if TypeAdapter(bool).validate_python(value) else SignatureV2.NEVER
    except ValidationError:
        return value


class S3(Section):
    """The S3 API."""

    region: str = Field(
        default="us-east-1",
        pattern=r"^[A-Za-z0-9_-]{1,32}$",
        description="Region name that S3 reports. Unless any_region is true, clients must sign for it.",
    )
    domain: str = Field(
        default="",
        pattern=r"^([a-z0-9-]+(\.[a-z0-9-]+)*)?$",
        description="Domain for virtual-hosted-style requests (bucket.DOMAIN). Empty: path-style only.",
    )
    public_url: str = Field(
        default="",
        pattern=r"^(https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:]+\])(:[0-9]{1,5})?/?)?$",
        description=(
            "URL at which clients reach S3, such as https://s3.example.org, without a path. Shared links and the "
            "console use it. Empty: the region's S3 URL, or else this node's address."
        ),
    )
    other_domains: Annotated[
        tuple[Annotated[str, Field(pattern=r"^[a-z0-9-]+(\.[a-z0-9-]+)*$")], ...], BeforeValidator(split_list)
    ] = Field(
        default=(),
        max_length=16,
        description="More domains for virtual-hosted-style requests. Comma-separated in an environment variable.",
    )
    website_domain: str = Field(
        default="",
        pattern=r"^([a-z0-9-]+(\.[a-z0-9-]+)*)?$",
        description="Domain under which buckets are served as static websites (bucket.DOMAIN). Empty: no websites.",
    )
    trusted_proxies: Annotated[tuple[IPvAnyNetwork, ...], BeforeValidator(split_list)] = Field(
        default=(),
        max_length=64,
        description=(
            "Addresses and networks of proxies whose X-Forwarded-For and X-Forwarded-Proto are believed. Policies, "
            "rate limits, lockouts and logs then see the client. Comma-separated in an environment variable."
        ),
    )
    proxy_protocol: bool = Field(
        default=False,
        description="Require a PROXY protocol header, version 1 or 2, on each connection from a trusted proxy.",
    )
    default_profile: Annotated[str, TextRules((_PROFILE,))] = Field(
        default="auto",
        description=(
            "Storage profile for new buckets: rs-4-2 (4 data and 2 parity fragments), replica-3, or auto, which "
            "chooses by the number of nodes."
        ),
    )
    inline_bytes_max: Size = Field(
        default=limits.INLINE_BYTES_DEFAULT,
        ge=0,
        le=limits.INLINE_BYTES_MAX,
        description=(
            "Objects up to this size are stored inline in the metadata instead of in blocks, which saves one of "
            "two round trips."
        ),
    )
    bundled_bytes_max: Size = Field(
        default=limits.BUNDLED_BYTES_MAX,
        ge=0,
        le=limits.BUNDLED_BYTES_MAX,
        description=(
            "Objects up to this size that arrive together share a block, which is written and synced once. 0 "
            "stores each object in its own blocks."
        ),
    )
    requests_max: int = Field(
        default=512,
        ge=1,
        le=100_000,
        description=(
            "Maximum number of small requests being worked on, and of large ones. Slow clients do not count. "
            "Further requests queue for [limits] queue_seconds."
        ),
    )
    bucket_log_seconds: float = Field(
        default=60.0,
        ge=1,
        le=3_600,
        description=(
            "How long a node buffers a bucket's access log lines before it writes them as one object. A crash "
            "loses the buffered lines."
        ),
    )
    requests_per_second: float = Field(
        default=0.0,
        ge=0.0,
        le=1_000_000.0,
        description=(
            "Sustained request rate per user on this node; excess requests get 503 SlowDown. Unsigned requests "
            "and form uploads are counted per address. 0: no limit."
        ),
    )
    burst: int = Field(
        default=1_000, ge=1, le=1_000_000, description="Maximum burst of requests per user after an idle period."
    )
    customer_keys_over_http: bool = Field(
        default=False,
        description=(
            "Accept customer-provided keys (SSE-C) without TLS. Use this when a proxy in front of the gateway "
            "terminates TLS."
        ),
    )
    any_region: bool = Field(
        default=True,
        description="Accept signatures and new buckets for any region name. Defaults to false if dwd.toml sets region.",
    )
    public_metrics: bool = Field(
        default=False,
        description="Serve MinIO's metrics paths, which name buckets, on the S3 port without a token.",
    )
    start_wait_seconds: int = Field(
        default=0, ge=0, le=60, description="How long a request waits for a store that is being set up, before a 503."
    )
    signature_v2: Annotated[SignatureV2, BeforeValidator(_parse_signature_v2)] = Field(
        default=SignatureV2.AUTO,
        description=(
            "Accept Signature Version 2 presigned URLs and form uploads, which boto3 and aws-cli 1 create by "
            "default. Version 2 uses SHA-1 and does not limit a URL's lifetime. auto: accept, except in FIPS mode "
            "and for buckets under a compliance framework. true: always accept, and for MinIO-compatible buckets also "
            "in the Authorization header. false: never accept."
        ),
    )
    uploads_without_hash: bool = Field(
        default=False,
        description=(
            "Let MinIO-compatible buckets accept data in uploads without x-amz-content-sha256, as `curl -T` of "
            "version 7 sends them. Whoever captures such a request, even an empty one, can repeat it with other "
            "data for 15 minutes."
        ),
    )
    header_line_bytes_max: Size = Field(
        default=16 * KIB, ge=8 * KIB, le=64 * KIB, description="Maximum length of a request header line."
    )

    @property
    def domains(self) -> tuple[str, ...]:
        """All domains for virtual-hosted-style requests, the longest first."""
        return tuple(sorted(filter(None, (self.domain, *self.other_domains)), key=len, reverse=True))

    @model_validator(mode="wrap")
    @classmethod
    def _enforce_configured_region(cls, values: object, validate: Callable[[object], S3]) -> S3:
        if not isinstance(values, dict) or "region" not in values or "any_region" in values:
            return validate(values)
        section = validate({**values, "any_region": False})
        section.model_fields_set.discard("any_region")  # it is a default, so a value of the cluster overrides it
        return section


class Gateway(Section):
    """Worker processes that serve S3 alongside the daemon, for machines with many cores."""

    workers: Annotated[int, Auto(choose_worker_count)] = Field(
        default=0,
        ge=0,
        le=64,
        description=(
            "Number of worker processes. auto: one for every two cores, from four cores on and as far as memory "
            "allows. 0: the daemon serves S3 itself. Workers share the S3 limits, but each keeps 128 of "
            "[s3] requests_max."
        ),
    )
    worker_bytes_max: Size = Field(
        default=2 * GIB,
        ge=32 * MIB,
        le=1_024 * GIB,
        description=(
            "A worker that uses more memory than this is drained and replaced. The default is lowered to a worker's "
            "share of the node's memory, but not below 768MiB."
        ),
    )
    worker_silence_seconds: int = Field(
        default=15, ge=4, le=600, description="A worker that does not respond for this long is killed and replaced."
    )


class Rest(Section):
    """The REST API, at /api/v1 on the admin listener. Clients authenticate with tokens from `dwctl token create`."""

    proxy_protocol: bool = Field(
        default=False, description="Require a PROXY protocol header on each connection from [s3] trusted_proxies."
    )
    tls_proxy: bool = Field(
        default=False,
        description=(
            "Accept tokens over plain HTTP from other machines. Use this when a proxy in front of this listener "
            "terminates TLS. Otherwise such tokens are rejected, because they could be intercepted."
        ),
    )
    published_on_loopback: bool = Field(
        default=False,
        description=(
            "Accept tokens and console sessions over plain HTTP from any client that addresses this node as localhost. "
            "Use this in a container whose admin port is published only on the host's 127.0.0.1."
        ),
    )
    public_bucket_metrics: bool = Field(
        default=False,
        description=(
            "Serve per-bucket metrics to other machines too. /metrics requires no token, so anyone who can reach "
            "this listener can then see the names of the busiest buckets."
        ),
    )
    requests_max: int = Field(
        default=128, ge=1, le=100_000, description="Like [s3] requests_max, for REST and the console."
    )
    requests_per_second: float = Field(
        default=500.0, gt=0.0, le=1_000_000.0, description="Sustained request rate per token; excess requests get 429."
    )
    burst: int = Field(
        default=1_000, ge=1, le=1_000_000, description="Maximum burst of requests per token after an idle period."
    )


class Console(Section):
    """The web console, at /ui on the admin listener. `dwctl console` prints a sign-in link."""

    enabled: bool = Field(default=True, description="Whether the console is served.")
    users: bool = Field(
        default=False, description="Whether S3 users may sign in too. They see only their own objects and keys."
    )
    url: str = Field(
        default="",
        pattern=r"^(https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:]+\])(:[0-9]{1,5})?)?$",
        description=(
            "URL at which browsers reach this node, such as https://n1.example.org, if it differs from [listen] admin."
        ),
    )
    idle_minutes: int = Field(
        default=30,
        ge=1,
        le=1_440,
        description="A session expires after this long without a page load or a click, and always after one day.",
    )
