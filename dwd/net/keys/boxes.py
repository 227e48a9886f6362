"""Defines the header of a box, which is a value that `Keyring` has encrypted.

The metadata layer can read the header without having the key.

    box: [1 format = 1][4 key version][16 salt][12 nonce][ciphertext][16 tag]      big-endian
"""

import struct

from dwd.base.errors import Corrupt

FORMAT = 1
SALT_BYTES = 16
NONCE_BYTES = 12
TAG_BYTES = 16
HEADER = struct.Struct(f">BI{SALT_BYTES}s")

OVERHEAD_BYTES = HEADER.size + NONCE_BYTES + TAG_BYTES
"""The number of bytes that encryption adds to a plaintext."""
LOCAL_BOX_BYTES_MAX = 128
"""The maximum size of an SSE-KMS key that dwd encrypted itself. A longer ciphertext comes from HashiCorp Vault."""


def box_version(box: bytes) -> int:
    """Returns the version of the key that encrypted the box. Raises Corrupt."""
    if len(box) < OVERHEAD_BYTES:
        raise Corrupt("security.box_damaged", f"encrypted data of {len(box)} bytes is too short")
    version: int = HEADER.unpack_from(box)[1]
    return version
