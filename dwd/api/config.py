"""The sections of dwd.toml for the two APIs that applications call, and for the console."""

from __future__ import annotations

from enum import Enum
from typing import Annotated

from pydantic import BeforeValidator, Field, TypeAdapter, ValidationError

from dwd.base import limits
from dwd.base.errors import InvalidArgument
from dwd.base.units import GIB, KIB, MIB
from dwd.base.validation.rules import Rule
from dwd.blocks.placement.core.profiles import parse_profile
from dwd.runtime.config.sections import Section
from dwd.runtime.config.values import Size, TextRules


def _is_profile(name: str) -> bool:
    try:
        parse_profile(name)
    except InvalidArgument:
        return name == "auto"
    return True


_PROFILE = Rule(name="profile", allowed="the name of a profile, like rs-4-2, replica-3 or auto", holds=_is_profile)


class SignatureV2(Enum):
    """Where Signature Version 2 is accepted."""

    AUTO = "auto"
    ALWAYS = "true"
    NEVER = "false"


def _from_boolean(value: object) -> object:
    """Takes everything that other boolean settings take, such as `true` in the file and "1" in the environment."""
    if isinstance(value, SignatureV2) or value == SignatureV2.AUTO.value:
        return value
    try:
        return SignatureV2.ALWAYS if TypeAdapter(bool).validate_python(value) else SignatureV2.NEVER
    except ValidationError:
        return value


class S3(Section):
    """The S3 API."""

    region: str = Field(
        default="us-east-1", pattern=r"^[a-z0-9-]{1,32}$", description="The region name that clients sign for."
    )
    domain: str = Field(
        default="",
        pattern=r"^([a-z0-9-]+(\.[a-z0-9-]+)*)?$",
        description="Suffix for virtual-host style requests (bucket.DOMAIN); empty: path style only.",
    )
    default_profile: Annotated[str, TextRules((_PROFILE,))] = Field(
        default="auto",
        description="How new buckets store objects: rs-4-2 (4 data and 2 parity fragments), replica-3, or auto, which "
        "picks by the number of nodes.",
    )
    inline_bytes_max: Size = Field(
        default=limits.INLINE_BYTES_DEFAULT,
        ge=0,
        le=limits.INLINE_BYTES_MAX,
        description="Objects up to this size live in the metadata instead of in blocks: one round instead of two.",
    )
    bundled_bytes_max: Size = Field(
        default=limits.BUNDLED_BYTES_MAX,
        ge=0,
        le=limits.BUNDLED_BYTES_MAX,
        description="Objects up to this size that arrive together share a block, which is written and synced once. "
        "0 gives each object blocks of its own.",
    )
    requests_max: int = Field(
        default=512,
        ge=1,
        le=100_000,
        description="Requests in progress. Half as many wait up to a second; more are told to slow down (503).",
    )
    bucket_log_seconds: float = Field(
        default=60.0,
        ge=1,
        le=3_600,
        description="How long a node gathers lines of a bucket's access log for one object. A crash loses them.",
    )
    requests_per_second: float = Field(
        default=0.0,
        ge=0.0,
        le=1_000_000.0,
        description="What one user may ask of this node in the long run; more are told to slow down (503). Unsigned "
        "requests and upload forms count by address. 0: no limit.",
    )
    burst: int = Field(default=1_000, ge=1, le=1_000_000, description="What one user may ask at once, after a pause.")
    customer_keys_over_http: bool = Field(
        default=False,
        description="Accept keys of customers (SSE-C) without TLS: where something in front of the gateway does it.",
    )
    signature_v2: Annotated[SignatureV2, BeforeValidator(_from_boolean)] = Field(
        default=SignatureV2.AUTO,
        description="Accept presigned URLs and upload forms of Signature Version 2, which boto3 and aws-cli 1 make by "
        "default. It uses SHA-1 and does not limit a URL's life. auto: accepted, except in FIPS mode and for buckets "
        "under a compliance framework. true: accepted there too. false: never accepted.",
    )
    header_line_bytes_max: Size = Field(
        default=16 * KIB, ge=8 * KIB, le=64 * KIB, description="Longest header line of a request."
    )


class Gateway(Section):
    """Processes that serve S3 beside the daemon, for machines with many cores."""

    workers: int = Field(
        default=0,
        ge=0,
        le=64,
        description="How many there are. 0: the daemon serves S3 itself, which is best up to two cores. They share "
        "the limits on S3 connections and requests in progress equally.",
    )
    worker_bytes_max: Size = Field(
        default=2 * GIB,
        ge=32 * MIB,
        le=1_024 * GIB,
        description="A worker that holds more memory is drained and replaced.",
    )
    worker_silence_seconds: int = Field(
        default=15, ge=4, le=600, description="A worker that does not answer for so long is killed and replaced."
    )


class Rest(Section):
    """The REST API, /api/v1 of the admin listener. Callers show tokens: `dwctl token create`."""

    tls_proxy: bool = Field(
        default=False,
        description="Take tokens over plain HTTP from other machines too: where something in front of this listener "
        "does TLS. Without it they are refused, for others on the way could read them.",
    )
    public_bucket_metrics: bool = Field(
        default=False,
        description="Serve the metrics by bucket to other machines too. /metrics needs no token, so whoever reaches "
        "this listener then learns the names of the busiest buckets.",
    )
    requests_max: int = Field(
        default=128, ge=1, le=100_000, description="Requests in progress; more are told to come again later (503)."
    )
    requests_per_second: float = Field(
        default=500.0, gt=0.0, le=1_000_000.0, description="Of one token in the long run; past it 429."
    )
    burst: int = Field(default=1_000, ge=1, le=1_000_000, description="Of one token at once, after a pause.")


class Console(Section):
    """The web console, /ui of the admin listener. `dwctl console` prints a link that signs you in."""

    enabled: bool = Field(default=True, description="Whether this node serves it.")
    url: str = Field(
        default="",
        pattern=r"^(https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:]+\])(:[0-9]{1,5})?)?$",
        description="Where browsers reach this node, like https://n1.example.org, when that is not [listen] admin.",
    )
    idle_minutes: int = Field(
        default=30,
        ge=1,
        le=1_440,
        description="A session ends when no page was opened and no button pressed for so long, and after a day anyway.",
    )
