"""Opens a backup repository's storage without a running cluster, from a directory path or an S3 URL."""

import asyncio
import os
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from dwd.base.aws_profile import DEFAULT_PROFILE, keys_in_environment
from dwd.base.errors import InvalidArgument, NotFound, Unauthenticated
from dwd.base.user_files import read_keys
from dwd.features.backup.repository.targets.as_of import make_s3_target, split_as_of
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.repository.targets.port import Target
from dwd.net.http.tls import client_context
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.address import AWS_REGION, ServerAddress, normalize_endpoint
from dwd.objects.s3client.credentials import HostCredentials, read_host_credentials
from dwd.objects.s3client.probe import MemoryFeatures
from dwd.objects.s3client.server import Server
from dwd.runtime.clock import SystemClock, SystemRng


@asynccontextmanager
async def open_target(location: str) -> AsyncIterator[Target]:
    """Opens a directory or an `s3://bucket/prefix` URL. Raises InvalidArgument or Unauthenticated.

    For S3, the endpoint and credentials come from the same environment variables and files that the AWS CLI uses.
    A URL that ends with `@as-of=TIME` gives the state at that time.
    """
    location, as_of = split_as_of(location)
    if ":" not in location.partition("/")[0] and location:
        yield DirectoryTarget(Path(location))
        return
    bucket, _, prefix = location.removeprefix("s3://").partition("/")
    if not bucket or ":" in bucket or "@" in bucket:
        hint = "without a cluster, specify /a/directory, or specify s3://bucket/prefix and set AWS_ENDPOINT_URL"
        raise InvalidArgument("repository.bad_location", "invalid repository location", hint=hint)
    profile, place, authority = await asyncio.to_thread(read_aws_config)
    clock = SystemClock()
    async with Server(clock=clock, rng=SystemRng(), authority=authority, proxy_variables=True) as server:
        client = HttpBucket(server, HostCredentials(clock, profile), place, bucket, MemoryFeatures())
        yield make_s3_target(client, prefix, as_of)


def read_aws_config() -> tuple[str, ServerAddress, ssl.SSLContext | None]:
    """Returns the profile, server address and CA context from this machine's AWS configuration."""
    getenv = os.environ.get
    profile = "" if keys_in_environment(os.environ) else getenv("AWS_PROFILE") or DEFAULT_PROFILE
    try:
        keys = read_host_credentials(profile)
        authority = (
            client_context(read_keys(Path(bundle), required=True)) if (bundle := getenv("AWS_CA_BUNDLE")) else None
        )
    except NotFound as error:
        hint = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"
        raise Unauthenticated("remote.no_keys", f"no S3 credentials found: {error.message}", hint=hint) from error
    except OSError as error:
        raise InvalidArgument("remote.certificate", f"cannot read AWS_CA_BUNDLE: {error.strerror}") from error
    endpoint = getenv("AWS_ENDPOINT_URL_S3") or getenv("AWS_ENDPOINT_URL") or keys.endpoint
    region = getenv("AWS_REGION") or getenv("AWS_DEFAULT_REGION") or keys.region or AWS_REGION
    return profile, ServerAddress(endpoint=endpoint and normalize_endpoint(endpoint), region=region), authority
