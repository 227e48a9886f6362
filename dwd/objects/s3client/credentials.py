"""Provides the credentials with which this node signs its requests to other S3 servers."""

import asyncio
import errno
import os
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from dwd.base.aws_profile import CONFIG_FILE, CREDENTIALS_FILE, AwsKeys, keys_in_environment, keys_in_profile
from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument, Unauthenticated
from dwd.base.user_files import read_text
from dwd.objects.s3client.core.requests import Keys

if TYPE_CHECKING:
    from dwd.objects.s3client.roles import RoleKeys

LOOK_SECONDS = 60.0


class Credentials(Protocol):
    """A credentials provider. It is called before every request, because keys may rotate."""

    async def keys(self) -> Keys:
        """Returns the current keys. Raises Unauthenticated if there are none."""
        ...

    async def renew(self, refused: Keys) -> bool:
        """Reloads the keys after the server has rejected `refused`. Returns whether they changed."""
        ...


class FixedCredentials:
    """Static credentials that never change."""

    def __init__(self, keys: Keys) -> None:
        self._keys = keys

    async def keys(self) -> Keys:
        return self._keys

    async def renew(self, refused: Keys) -> bool:  # noqa: ARG002 - there are no others
        """Returns False, because fixed keys never change."""
        return False


class HostCredentials:
    """Provides this machine's AWS credentials: from the environment, a profile in the AWS files, or its role.

    Rotation rewrites those files, and temporary keys expire. So the credentials are looked up again after LOOK_SECONDS,
    and when a server refuses them.
    """

    def __init__(self, clock: Clock, profile: str = "", *, uses_role: bool = False) -> None:
        """An empty `profile` selects the environment variables, or with `uses_role` the role of the pod or instance."""
        self._clock, self._profile, self._uses_role = clock, profile, uses_role
        self._cached: Keys | None = None
        self._looked_at = 0.0
        self._role: RoleKeys | None = None
        self._looking = asyncio.Lock()

    async def keys(self) -> Keys:
        async with self._looking:
            now = self._clock.monotonic()
            if self._cached is None or now - self._looked_at > LOOK_SECONDS:
                self._cached, self._looked_at = await asyncio.to_thread(self._load_host_keys), now
            return self._cached

    async def renew(self, refused: Keys) -> bool:
        if self._cached == refused:
            self._cached = self._role = None
        return await self.keys() != refused

    def _load_host_keys(self) -> Keys:
        if not self._uses_role:
            try:
                keys = read_host_credentials(self._profile)
                return Keys(access_key=keys.access_key, secret_key=keys.secret_key, session_token=keys.session_token)
            except InvalidArgument as error:
                if "indirect" not in error.fields:
                    raise
        from dwd.objects.s3client.roles import RoleKeys  # noqa: PLC0415 - botocore is large, and rarely needed

        role = self._role = self._role or RoleKeys(self._profile)
        return role.fetch()


def read_host_credentials(profile: str) -> AwsKeys:
    """Reads the keys from an AWS profile, or from the environment if `profile` is empty.

    Raises InvalidArgument, NotFound, Unauthenticated.
    """
    keys = (
        keys_in_profile(_read_aws_file(CREDENTIALS_FILE), _read_aws_file(CONFIG_FILE), profile)
        if profile
        else keys_in_environment(os.environ)
    )
    if keys is None:
        raise Unauthenticated(
            "remote.no_keys", "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set in the daemon's environment"
        )
    return keys


def _read_aws_file(location: tuple[str, str]) -> str:
    """Reads an AWS configuration file. Returns an empty string if it is missing."""
    variable, below_home = location
    path = Path(os.environ.get(variable) or Path.home() / below_home).expanduser()
    try:
        return read_text(path)
    except OSError as error:
        if error.errno in {errno.EILSEQ, errno.EFBIG}:
            raise InvalidArgument("aws.profile", f"cannot read {path}: {error.strerror}") from None
        return ""
