"""Obtains temporary AWS credentials through botocore, which renews them before they expire.

Import this module only when a remote needs it, because botocore is large. Its calls block.

Invariant: an instance's metadata service is asked only for a remote that uses the node's role, or for a profile that
names that service. Unlike in botocore's default chain, a profile never falls back to it.
"""

from typing import Any

from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from botocore.session import Session

from dwd.base.errors import Unavailable
from dwd.objects.s3client.core.address import AWS_REGION
from dwd.objects.s3client.core.requests import Keys

CALL_SECONDS = 10
_ROLE_METHODS = frozenset({"assume-role-with-web-identity", "container-role", "iam-role"})
_PROFILE_METHODS = frozenset({"assume-role", "assume-role-with-web-identity", "sso", "login", "custom-process"})


class RoleKeys:
    """The keys of a profile's role or program. If `profile` is empty, they are those of this pod or instance."""

    def __init__(self, profile: str) -> None:
        self._profile = profile
        self._credentials: Any = None

    def fetch(self) -> Keys:
        """Returns valid keys. Raises Unavailable remote.keys_expired, for which jobs wait."""
        try:
            self._credentials = self._credentials or self._resolve()
            keys = self._credentials and self._credentials.get_frozen_credentials()
        except ClientError as error:
            raise self._build_error(f"AWS returned {error.response.get('Error', {}).get('Code')}") from None
        except (BotoCoreError, OSError, RuntimeError, ValueError, KeyError) as error:
            raise self._build_error(type(error).__name__) from None  # its text may quote a program's output
        if not keys:
            raise self._build_error("nothing provides them")
        return Keys(access_key=keys.access_key, secret_key=keys.secret_key, session_token=keys.token or "")

    def _resolve(self) -> Any:
        session = Session(profile=self._profile or None)
        session.set_config_variable("region", session.get_config_variable("region") or AWS_REGION)
        session.set_default_client_config(Config(connect_timeout=CALL_SECONDS, read_timeout=CALL_SECONDS))
        resolver, methods = session.get_component("credential_provider"), _PROFILE_METHODS
        if not self._profile:
            methods = _ROLE_METHODS
        resolver.providers = [provider for provider in resolver.providers if provider.METHOD in methods]
        return resolver.load_credentials()

    def _build_error(self, why: str) -> Unavailable:
        origin = f"profile {self._profile[:64]!r}" if self._profile else "the node's role"
        hint = "run `aws sts get-caller-identity` on the node, with the daemon's user, environment and profile"
        return Unavailable("remote.keys_expired", f"cannot get credentials for {origin}: {why}", hint=hint)
