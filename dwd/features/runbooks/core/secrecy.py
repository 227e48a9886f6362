"""Keeps a runbook's secrets out of expressions, records and logs.

Expressions see only a placeholder, called a handle, such as `<secret params.key>`. They therefore cannot reveal a
secret. A handle is replaced by its secret just before use, and only in a secret field of a request or in the
environment of a script.
"""

from collections.abc import Mapping
from typing import Any

from dwd.base.errors import InvalidArgument

SECRET_FIELDS = frozenset(
    {"identity", "private_key", "secret", "client_secret", "secret_key", "secret_url", "session_token", "token"}
)
"""The fields that hold secrets in admin API requests and responses."""
_MARK = "<secret "


def secret_handle(name: str) -> str:
    return f"{_MARK}{name}>"


def conceal_secrets(value: Any, name: str, found: dict[str, str]) -> Any:
    """Returns a copy of an API response in which each secret is replaced by a handle.

    The secrets are added to `found`, keyed by their handles.
    """
    if isinstance(value, dict):
        return {key: conceal_secrets(item, f"{name}.{key}", found) for key, item in value.items()}
    if isinstance(value, list):
        return [conceal_secrets(item, f"{name}.{place}", found) for place, item in enumerate(value)]
    if value and isinstance(value, str) and name.rpartition(".")[2] in SECRET_FIELDS:
        found[secret_handle(name)] = value
        return secret_handle(name)
    if isinstance(value, str) and value.startswith(_MARK):  # any client can give an object such a name
        return secret_handle("imitated")
    return value


def check_secret_fields(request: Mapping[str, Any], *, of_job: bool) -> None:
    """Raises InvalidArgument if a secret is in an ordinary field, or an ordinary value is in a secret field."""
    for name, value in request.items():
        if name in SECRET_FIELDS and not of_job:
            if value and not str(value).startswith(_MARK):
                raise InvalidArgument("runbook.secret", f"{name} must be a secret parameter or a secret output")
        elif _MARK in str(value):
            raise InvalidArgument("runbook.secret", f"{name} cannot contain a secret, because others could read it")


def reveal_secrets(request: Mapping[str, Any], secrets: Mapping[str, str]) -> dict[str, Any]:
    return {name: secrets.get(value, value) if isinstance(value, str) else value for name, value in request.items()}


def mask_secrets(text: str, secrets: Mapping[str, str]) -> str:
    """Masks the secrets in the output of a script or method."""
    for secret in sorted(secrets.values(), key=len, reverse=True):
        text = text.replace(secret, "***")
    return text
