"""Where the keys come from that requests are signed with."""

from __future__ import annotations

import asyncio
import errno
import os
from pathlib import Path
from typing import Protocol

from dwd.base.aws_profile import CONFIG_FILE, CREDENTIALS_FILE, AwsKeys, keys_in_environment, keys_in_profile
from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument, Unauthenticated
from dwd.base.user_files import read_text
from dwd.objects.s3client.core.requests import Keys

LOOK_SECONDS = 300.0


class Credentials(Protocol):
    """Keys that may change while a client runs: asked before every request."""

    async def keys(self) -> Keys:
        """Raises Unauthenticated where there are none."""
        ...

    async def renew(self, refused: Keys) -> bool:
        """Look for others, since the server no longer takes `refused`; whether there are any."""
        ...


class FixedCredentials:
    """The same keys for ever."""

    def __init__(self, keys: Keys) -> None:
        self._keys = keys

    async def keys(self) -> Keys:
        return self._keys

    async def renew(self, refused: Keys) -> bool:  # noqa: ARG002 - there are no others
        return False


class HostCredentials:
    """This machine's credentials, from the environment or a profile in its AWS files. They are reloaded when a server
    refuses them and after LOOK_SECONDS, since key rotation rewrites a file.
    """

    def __init__(self, clock: Clock, profile: str = "") -> None:
        """`profile` empty: the environment."""
        self._clock = clock
        self._profile = profile
        self._known: Keys | None = None
        self._looked_at = 0.0

    async def keys(self) -> Keys:
        now = self._clock.monotonic()
        if self._known is None or now - self._looked_at > LOOK_SECONDS:
            self._known, self._looked_at = await asyncio.to_thread(self._look), now
        return self._known

    async def renew(self, refused: Keys) -> bool:
        self._known = None
        return await self.keys() != refused

    def _look(self) -> Keys:
        found = host_keys(self._profile)
        return Keys(access_key=found.access_key, secret_key=found.secret_key, session_token=found.session_token)


def host_keys(profile: str) -> AwsKeys:
    """Reads a profile of this machine, or without one its environment.

    Raises InvalidArgument, NotFound, Unauthenticated.
    """
    found = (
        keys_in_profile(_text(CREDENTIALS_FILE), _text(CONFIG_FILE), profile)
        if profile
        else keys_in_environment(os.environ)
    )
    if found is None:
        raise Unauthenticated(
            "remote.no_keys", "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not set in the daemon's environment"
        )
    return found


def _text(place: tuple[str, str]) -> str:
    """A file of AWS tools; empty where there is none."""
    variable, below_home = place
    path = Path(os.environ.get(variable) or Path.home() / below_home).expanduser()
    try:
        return read_text(path)
    except OSError as error:
        if error.errno in {errno.EILSEQ, errno.EFBIG}:
            raise InvalidArgument("aws.profile", f"cannot read {path}: {error.strerror}") from None
        return ""
