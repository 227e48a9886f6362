"""Access keys from the local control state: authentication never leaves the node."""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.meta.core.control.queries import AccessKeyAnswer
from dwd.meta.core.control.rows import Standing
from dwd.meta.freshness import Freshness
from dwd.meta.view import ControlView
from dwd.net.keys.access_keys import PURPOSE, decrypt_secret
from dwd.net.keys.keyring import Keyring
from dwd.objects.authentication import Credential
from dwd.objects.revoked_links import is_revoked
from dwd.objects.values import Caller

OPENED_MAX = 10_000


@frozen
class _Opened:
    answer: AccessKeyAnswer
    credential: Credential


class ControlCredentials:
    """Implements `dwd.objects.authentication.Credentials`. Opened secrets are kept while their rows stay the same.

    `guests` are keys that the control group does not know: those of this node's running self-test.
    """

    def __init__(
        self, view: ControlView, freshness: Freshness, keyring: Keyring, guests: dict[str, Credential] | None = None
    ) -> None:
        self.guests = {} if guests is None else guests
        self._view = view
        self._freshness = freshness
        self._keyring = keyring.for_purpose(PURPOSE)
        self._opened: dict[str, _Opened] = {}

    def is_revoked(self, signature: str) -> bool:
        return is_revoked(self._view, signature)

    async def find(self, access_key: str) -> Credential | None:
        """Return the credential of an access key; None when it is unknown or disabled. Raises Unavailable
        meta.control_stale, Corrupt.
        """
        if not self._freshness.is_fresh():
            await self._freshness.ensure()
        answer = self._view.access_key(access_key)
        self._freshness.require()
        opened = self._opened.get(access_key)
        if opened is not None and opened.answer is answer:  # the view is renewed after any change of a key or user
            return opened.credential
        key, user = answer.key, answer.user
        if key is None or user is None or Standing.DISABLED in {key.standing, user.standing}:
            self._opened.pop(access_key, None)
            return self.guests.get(access_key)
        caller = Caller(user=user.name, access_key=access_key, admin=user.admin)
        credential = Credential(caller=caller, secret=decrypt_secret(self._keyring, access_key, key.sealed_secret))
        if len(self._opened) >= OPENED_MAX:
            self._opened.clear()
        self._opened[access_key] = _Opened(answer=answer, credential=credential)
        return credential
