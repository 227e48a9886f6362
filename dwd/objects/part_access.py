"""Authorizes the parts and the completion of a multipart upload.

Policies may have conditions on encryption headers, but clients send those headers only when they create an upload. The
upload stores only the resulting encryption. A later request is therefore allowed if the policies accept any set of
headers that would result in that encryption.
"""

from collections.abc import Iterator

from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import GetUpload
from dwd.objects.access.actions import Action
from dwd.objects.access.facts import NOT_CREATING, NOTHING_SAID, Said
from dwd.objects.at_rest import bucket_encryption, object_encryption
from dwd.objects.authorisation import BucketAccess, load_bucket_access
from dwd.objects.context import Context
from dwd.objects.encryption import Encryption, EncryptionMode
from dwd.objects.values import Caller

KEY_IDS_MAX = 32
"""The maximum number of spellings of a KMS key ID that are checked for one request."""
_ALGORITHM = "s3:x-amz-server-side-encryption"
_KEY_ID, _CUSTOMER = f"{_ALGORITHM}-aws-kms-key-id", f"{_ALGORITHM}-customer-algorithm"
_NO_HEADERS: Said = {_ALGORITHM: (), _KEY_ID: (), _CUSTOMER: ()}


async def authorize_part(
    context: Context, caller: Caller, bucket: str, key: str, upload_id: str, *, completes: bool = False, deadline: float
) -> BucketRow:
    """Authorizes the request and returns the bucket row, or raises PermissionDenied.

    Reads the upload only if a policy has a condition on encryption.
    """
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    operation, policies = NOTHING_SAID if completes else NOT_CREATING, access.list_policies()
    if all(policy.keys.isdisjoint(_NO_HEADERS) for policy in policies):
        access.require(Action.PUT_OBJECT, key, said=operation)
        return access.row
    key_ids = _list_key_ids(access)
    upload = (await context.meta.read(GetUpload(bucket=bucket, key=key, upload=upload_id), deadline=deadline)).upload
    if upload is None:  # whoever may begin an upload may learn that it has ended, or repeat its completion
        possible = [Encryption(mode=mode) for mode in EncryptionMode]
    else:
        possible = [object_encryption(upload.sealing)]
    requests = [
        {**operation, **_NO_HEADERS, **headers}
        for encryption in possible
        for headers in _list_headers(encryption, bucket_encryption(access.row), key_ids)
    ]
    if not any(access.decide(Action.PUT_OBJECT, key, said=request).allowed for request in requests[1:]):
        access.require(Action.PUT_OBJECT, key, said=requests[0])
    return access.row


def choose_encryption_headers(access: BucketAccess, key: str) -> dict[str, str]:
    """Returns the encryption headers that policies demand of an upload, if any. It prefers the bucket's default."""
    if all(policy.keys.isdisjoint(_NO_HEADERS) for policy in access.list_policies()):
        return {}
    default, key_ids = bucket_encryption(access.row), _list_key_ids(access)
    choices = [NOTHING_SAID]
    for encryption in (default, Encryption(mode=EncryptionMode.CLUSTER), Encryption(mode=EncryptionMode.NAMED_KEY)):
        choices += _list_headers(encryption, default, key_ids)
    allowed = (choice for choice in choices if access.decide(Action.PUT_OBJECT, key, said=choice).allowed)
    return {name.removeprefix("s3:"): values[0] for name, values in next(allowed, NOTHING_SAID).items()}


def may_upload(access: BucketAccess, key: str) -> bool:
    """Returns whether an upload is allowed, if necessary with encryption headers."""
    return access.decide(Action.PUT_OBJECT, key).allowed or bool(choose_encryption_headers(access, key))


def _list_key_ids(access: BucketAccess) -> list[str]:
    rules = (rule for policy in access.list_policies() for rule in policy.statements)
    conditions = (condition for rule in rules for condition in rule.conditions)
    return [text for condition in conditions if condition.key == _KEY_ID for text in condition.given]


def _list_headers(encryption: Encryption, default: Encryption, key_ids: list[str]) -> Iterator[Said]:
    """Yields each set of headers that requests this encryption. `key_ids` are the key ARNs as policies spell them."""
    if encryption.mode is EncryptionMode.CLUSTER:
        yield {_ALGORITHM: ("AES256",)}
    elif encryption.mode is EncryptionMode.CUSTOMER_KEY:
        yield {_CUSTOMER: ("AES256",)}
    elif encryption.mode is EncryptionMode.NAMED_KEY:
        if name := encryption.named_key:
            arns = (text for text in key_ids if "/" in text or text.startswith("arn:"))
            key_ids = [name, *(text[: max(text.rfind("/"), text.rfind(":")) + 1] + name for text in arns)]
        for key_id in list(dict.fromkeys(key_ids))[:KEY_IDS_MAX]:
            yield {_ALGORITHM: ("aws:kms",), _KEY_ID: (key_id,)}
        if name in {"", default.named_key}:
            yield {_ALGORITHM: ("aws:kms",)}
    if encryption.mode is EncryptionMode.NONE or encryption == default:
        yield NOTHING_SAID
