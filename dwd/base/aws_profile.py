"""Keys in the places where AWS tools look for them: the environment, and a profile in two files.

The text of the files is handed in: an operator's machine and a node each have their own.
Source: AWS SDKs and Tools Reference, "Shared config and credentials files", "Environment variables".
"""

from __future__ import annotations

import configparser
import re
from collections.abc import Mapping
from dataclasses import field

from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.frozen import frozen

DEFAULT_PROFILE = "default"
CREDENTIALS_FILE, CONFIG_FILE = ("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"), ("AWS_CONFIG_FILE", ".aws/config")
"""The variable that names each file, and where it is below the home directory otherwise."""
_INDIRECT = ("role_arn", "credential_process", "sso_session", "sso_start_url", "login_session")
"""What a profile has instead of keys when a program or a service makes them."""


@frozen
class AwsKeys:
    """`region` and `endpoint` are empty where nothing is said of them."""

    access_key: str
    secret_key: str = field(repr=False)
    session_token: str = field(default="", repr=False)
    region: str = ""
    endpoint: str = ""


def keys_in_environment(environment: Mapping[str, str]) -> AwsKeys | None:
    """None: it has none."""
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
    """`credentials` and `config` are the texts of the two files, empty where there is none.

    Raises NotFound aws.no_such_profile; InvalidArgument aws.profile (unreadable, or its keys are made by a program).
    """
    found = {**_section(config, _config_name(profile)), **_section(credentials, profile)}
    if not found:
        raise NotFound(
            "aws.no_such_profile",
            f"profile {profile[:64]!r} not found",
            hint="run `aws configure list-profiles`, or set AWS_SHARED_CREDENTIALS_FILE to use another file",
        )
    if not found.get("aws_access_key_id") or not found.get("aws_secret_access_key"):
        made = next((name for name in _INDIRECT if name in found), "")
        raise InvalidArgument(
            "aws.profile",
            f"profile {profile[:64]!r} has no keys" + (f": it gets them through {made}" if made else ""),
            hint="run `aws configure export-credentials --format env` to get temporary keys",
        )
    return AwsKeys(
        access_key=found["aws_access_key_id"],
        secret_key=found["aws_secret_access_key"],
        session_token=found.get("aws_session_token", ""),
        region=found.get("region", ""),
        endpoint=found.get("endpoint_url", ""),
    )


def _config_name(profile: str) -> str:
    return profile if profile == DEFAULT_PROFILE else f"profile {profile}"


def _section(text: str, name: str) -> dict[str, str]:
    parser = configparser.RawConfigParser(default_section="", strict=False)
    try:
        parser.read_string(text)
    except configparser.Error:
        # Its message would show the line, and with it a secret.
        raise InvalidArgument("aws.profile", "cannot parse an AWS profile file: it has no [sections]") from None
    said = parser[name].items() if parser.has_section(name) else ()
    values = {key: _without_comment(key, value) for key, value in said}
    if values.get("aws_access_key_id", "").startswith(("'", '"')):
        raise InvalidArgument(
            "aws.profile", f"the keys of [{name}] are in quotation marks", hint="remove the quotation marks"
        )
    return values


def _without_comment(key: str, value: str) -> str:
    """Keeps a secret whole unless it has the form that AWS gives it. Other servers take any password."""
    bare: str = re.split(r"[ \t][#;] ", value)[0].strip()
    return value if key == "aws_secret_access_key" and not re.fullmatch(r"[A-Za-z0-9/+]{40}", bare) else bare
