"""Re-encrypts secrets with the cluster's newest key. Their plaintext exists only in memory."""

from dwd.net.keys import access_keys, remote_keys
from dwd.net.keys.boxes import box_version
from dwd.net.keys.data_keys import BUCKET_PURPOSE, NAMED_PURPOSE
from dwd.net.keys.keyring import Keyring
from dwd.net.pki import authority

RECORD_PURPOSE = "record secrets"


class Rewrapper:
    """Re-encrypts stored secrets with the keyring's active key, which is the one that encrypts new data.

    Each kind of secret has its own subkeys.
    """

    def __init__(self, ring: Keyring) -> None:
        self._ring = ring
        self._views = {
            purpose: ring.for_purpose(purpose)
            for purpose in (
                authority.PURPOSE,
                access_keys.PURPOSE,
                BUCKET_PURPOSE,
                NAMED_PURPOSE,
                remote_keys.PURPOSE,
                RECORD_PURPOSE,
            )
        }

    def is_current(self, box: bytes) -> bool:
        """Returns whether the ciphertext `box` is encrypted with the active key. Raises Corrupt."""
        return box_version(box) == self._ring.active_version

    def rewrap_authority_key(self, box: bytes) -> bytes:
        return self._reencrypt(authority.PURPOSE, box, authority.CONTEXT)

    def rewrap_access_key(self, access_key: str, box: bytes) -> bytes:
        return self._reencrypt(access_keys.PURPOSE, box, access_keys.secret_context(access_key))

    def rewrap_bucket_key(self, bucket: str, box: bytes) -> bytes:
        return self._reencrypt(BUCKET_PURPOSE, box, bucket.encode())

    def named_key(self, name: str, box: bytes) -> bytes:
        """Re-encrypts an SSE-KMS key with the cluster's active key."""
        return self._reencrypt(NAMED_PURPOSE, box, name.encode())

    def rewrap_remote_keys(self, name: str, box: bytes) -> bytes:
        return self._reencrypt(remote_keys.PURPOSE, box, remote_keys.remote_key_context(name))

    def rewrap_record_secret(self, path: str, box: bytes) -> bytes:
        return self._reencrypt(RECORD_PURPOSE, box, path.encode())

    def _reencrypt(self, purpose: str, box: bytes, context: bytes) -> bytes:
        """Re-encrypts `box` with the active key. Raises Corrupt or VersionRefused."""
        view = self._views[purpose]
        return view.seal(view.open(box, context=context), context=context)
