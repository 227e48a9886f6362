"""Keys for another S3 server, found where they are on this machine: a file, standard input, the environment, a profile.

They are never taken as an argument, which every user of a machine can read in its list of processes.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from pathlib import Path

from dwd.base.aws_profile import (
    CONFIG_FILE,
    CREDENTIALS_FILE,
    AwsKeys,
    keys_in_environment,
    keys_in_profile,
)
from dwd.base.errors import InvalidArgument, NotFound

STANDARD_INPUT = "-"


def find_keys(*, access_key: str, secret_file: str, profile: str) -> AwsKeys:
    """The keys that the options name; without any, those of the environment. Raises InvalidArgument, NotFound."""
    if access_key and not secret_file:
        raise InvalidArgument(
            "remote.secret", "where is the secret of that access key?", hint="--secret-file FILE, or - for stdin"
        )
    if secret_file:
        if not access_key or profile:
            raise InvalidArgument("remote.keys", "--secret-file goes with --access-key, and not with --profile")
        return AwsKeys(access_key=access_key, secret_key=read_secret(secret_file))
    if profile:
        return keys_in_profile(_text(CREDENTIALS_FILE, os.environ), _text(CONFIG_FILE, os.environ), profile)
    found = keys_in_environment(os.environ)
    if found is None:
        raise InvalidArgument(
            "remote.keys",
            "no keys were given",
            hint="--profile NAME, --access-key ID with --secret-file FILE, or AWS_ACCESS_KEY_ID and "
            "AWS_SECRET_ACCESS_KEY in the environment",
        )
    return found


def read_secret(name: str, *, whole: bool = False) -> str:
    """The first line of a file or of standard input, or the `whole` of it. Raises NotFound."""
    if name == STANDARD_INPUT:
        return (sys.stdin.read() if whole else sys.stdin.readline()).strip()
    try:
        with Path(name).open() as stream:
            return (stream.read() if whole else stream.readline()).strip()
    except (OSError, UnicodeDecodeError) as error:
        raise NotFound("remote.secret_file", f"cannot read {name}: {error}") from error


def _text(place: tuple[str, str], environment: Mapping[str, str]) -> str:
    """A file of AWS tools; empty where there is none."""
    variable, below_home = place
    path = Path(environment.get(variable) or Path.home() / below_home).expanduser()
    try:
        return path.read_text()
    except FileNotFoundError:
        return ""
    except (OSError, UnicodeDecodeError) as error:
        raise NotFound("remote.profile_file", f"cannot read {path}: {error}") from error


def read_option_secret(option: str, file: str, *, code: str, whole: bool = False) -> str:
    """Reads a secret. The error does not name the file, because somebody may have typed the secret in its place."""
    try:
        return read_secret(file, whole=whole) if file else ""
    except NotFound:
        hint = f"{option} takes the name of a file that holds the secret, or - for standard input"
        raise NotFound(code, f"the file of {option} cannot be read", hint=hint) from None
