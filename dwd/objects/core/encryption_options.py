"""Encodes the PutBucketEncryption options, other than the default encryption, as JSON stored with the bucket."""

import json
from dataclasses import asdict

from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen

ENCRYPTION_OPTIONS = "encryption-options"


@frozen
class EncryptionOptions:
    key_id: str = ""
    """The ARN or alias by which the client named the bucket's default KMS key."""
    bucket_key: bool = False
    blocks_customer_keys: bool | None = None
    """Whether new objects with SSE-C are refused. None means unset, which allows them."""


NO_OPTIONS = EncryptionOptions()


def encode_options(options: EncryptionOptions) -> bytes:
    """Encodes the options as JSON, or as empty bytes if they are the defaults."""
    return b"" if options == NO_OPTIONS else json.dumps(asdict(options)).encode()


def decode_options(document: bytes) -> EncryptionOptions:
    """Decodes the options document. Raises Corrupt."""
    if not document:
        return NO_OPTIONS
    try:
        fields = json.loads(document)
        return EncryptionOptions(
            key_id=fields["key_id"],
            bucket_key=fields["bucket_key"],
            blocks_customer_keys=fields["blocks_customer_keys"],
        )
    except (ValueError, TypeError, KeyError) as error:
        raise Corrupt("objects.encryption_options", "the bucket's encryption options are corrupt") from error
