"""Reads AWS credentials from environment variables or from a named profile.

This module opens no files. Callers pass in the text of AWS's credentials and config files, which may come from an
operator's machine or from a node.

Source: AWS SDKs and Tools Reference, "Shared config and credentials files", "Environment variables".
"""

import configparser
import re
from collections.abc import Mapping
from dataclasses import field

from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.frozen import frozen

LINES_MAX = 50_000
"""The time that `configparser` needs grows with the square of the number of malformed lines."""
DEFAULT_PROFILE = "default"
CREDENTIALS_FILE, CONFIG_FILE = ("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"), ("AWS_CONFIG_FILE", ".aws/config")
"""Each file's environment variable, and its default path under the home directory."""
_INDIRECT = ("role_arn", "credential_process", "sso_session", "sso_start_url", "login_session")
"""Profile settings that obtain keys from a program or a service."""


@frozen
class AwsKeys:
    """AWS credentials. `region` and `endpoint` are empty if not configured."""

    access_key: str
    secret_key: str = field(repr=False)
    session_token: str = field(default="", repr=False)
    region: str = ""
    endpoint: str = ""


def keys_in_environment(environment: Mapping[str, str]) -> AwsKeys | None:
    """Returns the credentials in the environment, or None if there are none."""
    access_key, secret_key = environment.get("AWS_ACCESS_KEY_ID", ""), environment.get("AWS_SECRET_ACCESS_KEY", "")
    if not access_key or not secret_key:
        return None
    return AwsKeys(
        access_key=access_key,
        secret_key=secret_key,
        session_token=environment.get("AWS_SESSION_TOKEN", ""),
        region=environment.get("AWS_REGION", "") or environment.get("AWS_DEFAULT_REGION", ""),
        endpoint=environment.get("AWS_ENDPOINT_URL_S3", "") or environment.get("AWS_ENDPOINT_URL", ""),
    )


def keys_in_profile(credentials: str, config: str, profile: str) -> AwsKeys:
    """Returns a profile's keys from the texts of the credentials and config files. Pass "" for a missing file.

    Raises NotFound aws.no_such_profile. Raises InvalidArgument aws.profile if a file cannot be parsed, or if the
    profile has no stored keys. That error has the field `indirect` if a program or a service provides them.
    """
    settings = {**_parse_section(config, _config_section_name(profile)), **_parse_section(credentials, profile)}
    if not settings:
        raise NotFound(
            "aws.no_such_profile",
            f"profile {profile[:64]!r} not found",
            hint="run `aws configure list-profiles`, or set AWS_SHARED_CREDENTIALS_FILE to use another file",
        )
    if not settings.get("aws_access_key_id") or not settings.get("aws_secret_access_key"):
        source = next((name for name in _INDIRECT if name in settings), "")
        error = InvalidArgument(
            "aws.profile",
            f"profile {profile[:64]!r} has no keys" + (f": it gets them through {source}" if source else ""),
            hint=(
                "for a remote, put the profile on the nodes and pass --node-profile; for short work, "
                "run `aws configure export-credentials --format env` to get temporary keys"
            ),
        )
        error.fields.update({"indirect": source} if source else {})
        raise error
    return AwsKeys(
        access_key=settings["aws_access_key_id"],
        secret_key=settings["aws_secret_access_key"],
        session_token=settings.get("aws_session_token", ""),
        region=settings.get("region", ""),
        endpoint=settings.get("endpoint_url", ""),
    )


def _config_section_name(profile: str) -> str:
    return profile if profile == DEFAULT_PROFILE else f"profile {profile}"


def _parse_section(text: str, name: str) -> dict[str, str]:
    if text.count("\n") > LINES_MAX:
        message = f"an AWS profile file has more than {LINES_MAX:,} lines"
        raise InvalidArgument("aws.profile", message, hint="check that this is the right file")
    parser = configparser.RawConfigParser(default_section="", strict=False)
    try:
        parser.read_string(text)
    except configparser.Error:
        # Its message would show the line, and with it a secret.
        raise InvalidArgument("aws.profile", "cannot parse an AWS profile file: it has no [sections]") from None
    entries = parser[name].items() if parser.has_section(name) else ()
    values = {key: _strip_comment(key, value) for key, value in entries}
    if values.get("aws_access_key_id", "").startswith(("'", '"')):
        raise InvalidArgument(
            "aws.profile", f"the keys of [{name}] are in quotation marks", hint="remove the quotation marks"
        )
    return values


def _strip_comment(key: str, value: str) -> str:
    """Strips a trailing comment. A secret not in AWS's format is kept whole, since other servers allow any text."""
    bare: str = re.split(r"[ \t][#;] ", value)[0].strip()
    return value if key == "aws_secret_access_key" and not re.fullmatch(r"[A-Za-z0-9/+]{40}", bare) else bare
