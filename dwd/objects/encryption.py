"""Defines the server-side encryption options of requests and responses."""

from dataclasses import field
from enum import Enum

from dwd.base.frozen import frozen


class EncryptionMode(Enum):
    """Says who holds the key that wraps an object's data key."""

    NONE = "none"
    """Blocks are stored unencrypted. Small objects that are stored inline in the metadata are still encrypted."""
    CLUSTER = "cluster"
    """The cluster uses the bucket's key (SSE-S3)."""
    NAMED_KEY = "named-key"
    """The cluster uses a named key (SSE-KMS)."""
    CUSTOMER_KEY = "customer-key"
    """The client sends the key with each request (SSE-C)."""


@frozen
class Encryption:
    mode: EncryptionMode = EncryptionMode.NONE
    named_key: str = ""
    customer_key: bytes = field(default=b"", repr=False)
    """The 32-byte SSE-C key. It is set only in requests."""


@frozen
class KmsOptions:
    """SSE-KMS options that are stored with an object and returned to clients. They do not affect its encryption."""

    context: str = ""
    """The encryption context as the client sent it: JSON in base64."""
    bucket_key: bool | None = None
    """Whether an S3 Bucket Key is enabled. In a request, None selects the bucket's default."""


NOT_ENCRYPTED = Encryption()
