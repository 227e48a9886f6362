"""Reads credentials for another S3 server from a file, standard input, the environment or an AWS profile.

Secrets are never accepted as arguments, because any local user can read those in the process list.
"""

import errno
import os
from collections.abc import Mapping
from pathlib import Path

from dwd.base.aws_profile import CONFIG_FILE, CREDENTIALS_FILE, AwsKeys, keys_in_environment, keys_in_profile
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.user_files import read_keys, read_secret, read_text


def find_keys(*, access_key: str, secret_file: str | None, profile: str) -> AwsKeys:
    """Returns the keys selected by the options, or else from the environment. Raises InvalidArgument or NotFound."""
    if access_key and not secret_file:
        raise InvalidArgument(
            "remote.secret",
            "the secret of the access key is missing",
            hint="pass --secret-file FILE, or - for standard input",
        )
    if secret_file is not None:
        if not access_key or profile:
            raise InvalidArgument(
                "remote.keys", "--secret-file requires --access-key, and cannot be used with --profile"
            )
        secret = read_option_secret(
            "--secret-file", secret_file, code="remote.secret_file", code_if_empty="remote.keys"
        )
        return AwsKeys(access_key=access_key, secret_key=secret)
    if profile:
        return keys_in_profile(
            _read_aws_file(CREDENTIALS_FILE, os.environ), _read_aws_file(CONFIG_FILE, os.environ), profile
        )
    keys = keys_in_environment(os.environ)
    if keys is None:
        raise InvalidArgument(
            "remote.keys",
            "no credentials were specified",
            hint=(
                "pass --profile NAME, or --access-key ID with --secret-file FILE, or set AWS_ACCESS_KEY_ID and "
                "AWS_SECRET_ACCESS_KEY"
            ),
        )
    return keys


def _read_aws_file(place: tuple[str, str], environment: Mapping[str, str]) -> str:
    """Reads an AWS configuration file, or returns an empty string if it is missing.

    `place` holds the environment variable that can name the file, and the default path under the home directory.
    """
    variable, below_home = place
    path = Path(environment.get(variable) or Path.home() / below_home).expanduser()
    try:
        return read_text(path)
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise NotFound("remote.profile_file", f"cannot read {path}: {error.strerror}") from error


def read_option_secret(option: str, file: str | None, *, code: str, code_if_empty: str, pem: bool = False) -> str:
    """Reads a secret from the file that a command-line option names. Returns "" if the option was omitted.

    Raises NotFound with `code` if the file cannot be read. Raises InvalidArgument with `code_if_empty` if the option is
    empty or the file holds no secret. Errors omit the file name, because the user may have typed the secret in its
    place.
    """
    if file is None:
        return ""
    if not file:
        raise InvalidArgument(
            code_if_empty, f"{option} is empty", hint="specify a file; check for an unset shell variable"
        )
    try:
        return read_keys(file, required=True).decode().strip() if pem else read_secret(file)
    except OSError as error:
        hint = f"pass {option} a file that contains the secret, or - for standard input"
        if error.errno == errno.ENODATA:
            raise InvalidArgument(
                code_if_empty, f"the {option} file contains no valid secret: {error.strerror}", hint=hint
            ) from None
        raise NotFound(code, f"cannot read the {option} file: {error.strerror}", hint=hint) from None
