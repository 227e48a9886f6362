"""Parses and renders the headers of SSE-S3, SSE-KMS and SSE-C, and bucket encryption defaults.

An SSE-KMS key id is the name of an encryption key that an operator created in the cluster.

Invariants: an SSE-C key never appears in an error, log or repr. An unsupported encryption request is rejected, never
ignored.
Source: AWS PutObject, "Using server-side encryption with customer-provided keys", PutBucketEncryption.
"""

import base64
import binascii
import hashlib
import hmac
import json
from collections.abc import Mapping

from dwd.base.errors import InvalidArgument
from dwd.base.work import Work
from dwd.objects.core.encryption_options import EncryptionOptions
from dwd.objects.encryption import Encryption, EncryptionMode, KmsOptions
from dwd.objects.s3protocol.xml_read import children, find_child_text, malformed_xml_error, parse_document
from dwd.objects.s3protocol.xml_write import document, element

KEY_BYTES = 32
KEY_NAME_CHARACTERS_MAX = 256
CONTEXT_CHARACTERS_MAX = 4_096
_SSE = "x-amz-server-side-encryption"
_SOURCE = "x-amz-copy-source-server-side-encryption"
_KMS_KEY = f"{_SSE}-aws-kms-key-id"
_BUCKET_KEY = f"{_SSE}-bucket-key-enabled"
_CONTEXT = f"{_SSE}-context"
OFFERED = frozenset(
    {
        _SSE,
        _KMS_KEY,
        _BUCKET_KEY,
        _CONTEXT,
        *(f"{side}-customer-{name}" for side in (_SSE, _SOURCE) for name in ("algorithm", "key", "key-md5")),
    }
)
_ALGORITHMS = {"AES256": EncryptionMode.CLUSTER, "aws:kms": EncryptionMode.NAMED_KEY}
_FLAGS = {"true": True, "1": True, "false": False, "0": False}
_NAMES = {mode: name for name, mode in _ALGORITHMS.items()}
_CUSTOMER = {side: [f"{side}-customer-{name}" for name in ("algorithm", "key", "key-md5")] for side in (_SSE, _SOURCE)}


def parse_encryption_headers(headers: Mapping[str, str], *, secure: bool) -> Encryption | None:
    """Parses the encryption requested for a new object. None means the bucket's default.

    Raises InvalidArgument s3.invalid_argument, s3.invalid_encryption_algorithm, s3.invalid_request.
    """
    if OFFERED.isdisjoint(headers):
        return None
    customer, algorithm = parse_customer_key(headers, secure=secure), headers.get(_SSE)
    if customer:
        if algorithm is not None:
            raise _argument_error(
                _SSE, "Server Side Encryption with Customer provided key is incompatible with the encryption method"
            )
        return Encryption(mode=EncryptionMode.CUSTOMER_KEY, customer_key=customer)
    if algorithm is None:
        if _KMS_KEY in headers:
            raise _argument_error(_KMS_KEY, f"{_KMS_KEY} requires {_SSE}: aws:kms")
        return None
    return _parse_encryption(algorithm, headers.get(_KMS_KEY, ""))


def parse_kms_options(headers: Mapping[str, str]) -> KmsOptions | None:
    """Parses the SSE-KMS encryption context and bucket key headers. Returns None if both are absent.

    Raises InvalidArgument s3.invalid_argument.
    """
    if _CONTEXT not in headers and _BUCKET_KEY not in headers:
        return None
    context, flag = headers.get(_CONTEXT, ""), headers.get(_BUCKET_KEY)
    if context and (len(context) > CONTEXT_CHARACTERS_MAX or not _is_valid_kms_context(context)):
        raise _argument_error(
            _CONTEXT,
            (
                "The encryption context must be a base64-encoded JSON object of strings, at most "
                f"{CONTEXT_CHARACTERS_MAX} characters long."
            ),
        )
    return KmsOptions(context=context, bucket_key=None if flag is None else _parse_flag(_BUCKET_KEY, flag))


def parse_customer_key(headers: Mapping[str, str], *, secure: bool, source: bool = False) -> bytes:
    """Returns the SSE-C key, or b"" if there is none. `source` selects the copy source's key.

    Raises InvalidArgument.
    """
    prefix = _SOURCE if source else _SSE
    algorithm, key, digest = map(headers.get, _CUSTOMER[prefix])
    if algorithm is None and key is None and digest is None:
        return b""
    if not secure:
        raise InvalidArgument(
            "s3.invalid_request",
            "Requests specifying Server Side Encryption with Customer provided keys must be made over a secure "
            "connection.",
        )
    if algorithm != "AES256":
        raise InvalidArgument(
            "s3.invalid_encryption_algorithm",
            "Requests specifying Server Side Encryption with Customer provided keys must provide a valid encryption "
            "algorithm.",
        )
    raw_key = _decode_base64(key or "")
    if len(raw_key) != KEY_BYTES:
        raise _argument_error(
            f"{prefix}-customer-key", "The secret key was invalid for the specified algorithm: it must have 256 bits."
        )
    declared_md5 = _decode_base64(digest or "")
    if not hmac.compare_digest(declared_md5, hashlib.md5(raw_key, usedforsecurity=False).digest()):
        raise _argument_error(
            f"{prefix}-customer-key-MD5", "The calculated MD5 hash of the key did not match the hash that was provided."
        )
    return raw_key


def reject_sse_headers(headers: Mapping[str, str]) -> None:
    """Rejects encryption options on a request that stores no new object. Raises InvalidArgument s3.invalid_argument."""
    for name in (_SSE, _KMS_KEY, _CONTEXT):
        if name in headers:
            raise _argument_error(name, f"{name} header is not supported for this operation.")


def encryption_headers(
    encryption: Encryption, headers: Mapping[str, str], kms: KmsOptions | None = None
) -> dict[str, str]:
    """Returns the encryption response headers. The SSE-C key's MD5 is echoed from the request's `headers`."""
    match encryption.mode:
        case EncryptionMode.NONE:
            return {}
        case EncryptionMode.CLUSTER:
            return {_SSE: "AES256"}
        case EncryptionMode.NAMED_KEY:
            result = {_SSE: "aws:kms", _KMS_KEY: encryption.named_key}
            if kms is not None and kms.context:
                result[_CONTEXT] = kms.context
            if kms is not None and kms.bucket_key:
                result[_BUCKET_KEY] = "true"
            return result
        case EncryptionMode.CUSTOMER_KEY:
            digest = headers.get(f"{_SSE}-customer-key-md5")
            result = {f"{_SSE}-customer-algorithm": "AES256"}
            return result if digest is None else {**result, f"{_SSE}-customer-key-MD5": digest}


def read_bucket_encryption(data: bytes) -> Work[tuple[Encryption | None, EncryptionOptions]]:
    """Reads a ServerSideEncryptionConfiguration. The encryption is None if the rule only blocks or unblocks SSE-C.

    Raises InvalidArgument s3.malformed_xml, s3.invalid_argument.
    """
    tree = yield from parse_document(data, "ServerSideEncryptionConfiguration")
    rules = children(tree, "Rule")
    if len(rules) != 1:
        raise malformed_xml_error("exactly one Rule is required")
    defaults = children(rules[0], "ApplyServerSideEncryptionByDefault")
    blocked = {child.text.strip() for types in children(rules[0], "BlockedEncryptionTypes") for child in types.children}
    if len(defaults) > 1 or not (defaults or blocked):
        raise malformed_xml_error("exactly one Rule with one ApplyServerSideEncryptionByDefault is required")
    if len(blocked) > 1 or blocked - {"NONE", "SSE-C"}:
        raise malformed_xml_error("a blocked EncryptionType must be NONE or SSE-C")
    encryption, key_id = None, ""
    if defaults:
        key_id = (find_child_text(defaults[0], "KMSMasterKeyID") or "").strip()
        encryption = _parse_encryption((find_child_text(defaults[0], "SSEAlgorithm") or "").strip(), key_id)
    return encryption, EncryptionOptions(
        key_id=key_id if "/" in key_id else "",
        bucket_key=_parse_flag("BucketKeyEnabled", find_child_text(rules[0], "BucketKeyEnabled") or "false"),
        blocks_customer_keys="SSE-C" in blocked if blocked else None,
    )


def bucket_encryption_document(encryption: Encryption, options: EncryptionOptions) -> bytes:
    """Renders a ServerSideEncryptionConfiguration.

    The key id is shown as the client sent it, for example as an ARN. If the bucket now uses another key, that key's
    name is shown instead.
    """
    rule = ""
    if encryption.mode is not EncryptionMode.NONE:
        content = element("SSEAlgorithm", _NAMES[encryption.mode])
        if name := encryption.named_key:
            content += element("KMSMasterKeyID", options.key_id if options.key_id.endswith(f"/{name}") else name)
        rule = f"<ApplyServerSideEncryptionByDefault>{content}</ApplyServerSideEncryptionByDefault>"
    rule += element("BucketKeyEnabled", options.bucket_key)
    if options.blocks_customer_keys is not None:
        blocked = element("EncryptionType", "SSE-C" if options.blocks_customer_keys else "NONE")
        rule += f"<BlockedEncryptionTypes>{blocked}</BlockedEncryptionTypes>"
    return document("ServerSideEncryptionConfiguration", f"<Rule>{rule}</Rule>")


def _parse_flag(name: str, text: str) -> bool:
    flag = _FLAGS.get(text.strip().lower())
    if flag is None:
        raise _argument_error(name, f"{name} must be true or false.")
    return flag


def _is_valid_kms_context(text: str) -> bool:
    try:
        pairs = json.loads(_decode_base64(text).decode())
    except ValueError, RecursionError:
        return False
    return isinstance(pairs, dict) and all(isinstance(value, str) for value in pairs.values())


def _parse_encryption(algorithm: str, key_id: str) -> Encryption:
    mode = _ALGORITHMS.get(algorithm)
    if mode is None:
        raise _argument_error(
            _SSE,
            (
                "The encryption method specified is not supported. Use AES256, or aws:kms with the id of a named "
                "key in this cluster"
            ),
        )
    if mode is EncryptionMode.CLUSTER:
        if key_id:
            raise _argument_error(_KMS_KEY, "A key id is valid only with aws:kms.")
        return Encryption(mode=mode)
    if len(key_id) > KEY_NAME_CHARACTERS_MAX:
        raise _argument_error(_KMS_KEY, "The key id is too long.")
    # arn:aws:kms:region:account:key/NAME and alias/NAME mean NAME: there are no others here.
    return Encryption(mode=mode, named_key=key_id.rpartition("/")[2])


def _decode_base64(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        return b""


def _argument_error(name: str, message: str) -> InvalidArgument:
    return InvalidArgument("s3.invalid_argument", message, argument_name=name)
