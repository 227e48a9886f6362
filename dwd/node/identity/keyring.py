"""Updates this node's keyring from the control group, which is the Raft group for cluster-wide state.

A key rotation stores a copy of the keyring there for each node, encrypted for that node alone.

The new keyring enters the control group's log before any secret that is encrypted with it. A node that has such a
secret therefore also has the keyring in its replica. A request may still read the secret before the keyring in memory
is updated. For that case, the keyring calls `refresh` before it reports a missing key.
"""

from pathlib import Path

import structlog

from dwd.base.errors import DwError
from dwd.meta.view import ControlView
from dwd.net.keys.keyring import Keyring, decrypt_keyring
from dwd.net.pki.identity import Identity
from dwd.runtime.private_files import write_private

_log = structlog.get_logger("dwd.node")


class KeyringSync:
    """Updates this node's keyring in place, so that all code that uses the keyring gets the new keys.

    Call `refresh` when the control group changes.
    """

    def __init__(self, *, identity: Identity, ring: Keyring, keep_at: Path | None, view: ControlView) -> None:
        """Registers `refresh` with the keyring.

        `keep_at` is the file in which the keyring is saved. It is None in a gateway worker, since the daemon saves it.
        """
        self._identity, self._ring, self._keep_at, self._view = identity, ring, keep_at, view
        self._seen = b""
        ring.set_refresh_callback(self.refresh)

    def refresh(self) -> None:
        """Saves and then adopts this node's keyring from the control group, unless it is older than the current one."""
        topology = self._view.topology_or_none()
        row = topology.node(self._identity.node_id) if topology is not None else None
        if row is None or row.sealed_keyring == self._seen:
            return
        try:
            latest = decrypt_keyring(self._identity.sealing, row.sealed_keyring)
            if latest.active_version >= self._ring.active_version and not latest.has_same_keys_as(self._ring):
                if self._keep_at is not None:
                    write_private(self._keep_at, row.sealed_keyring)
                self._ring.replace_keys(latest)
                _log.info("the cluster's keys were rotated", version=latest.active_version, versions=latest.versions)
        except DwError as error:
            _log.error("cannot load this node's copy of the cluster keys", error=str(error))
            return
        self._seen = row.sealed_keyring
