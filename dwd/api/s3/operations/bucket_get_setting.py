"""GET /bucket?setting: what clients probe a bucket for, answered as AWS answers for a bucket where it was never set.

Source: AWS GetBucketLocation, GetBucketVersioning, GetBucketAcl and their like.
"""

from __future__ import annotations

from dwd.api.s3.core.encryption import bucket_encryption_document
from dwd.api.s3.core.routing import BUCKET_SETTINGS
from dwd.api.s3.core.versions import versioning_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import InvariantViolation, NotFound
from dwd.objects.access.actions import Action
from dwd.objects.core.encryption_options import ENCRYPTION_OPTIONS, decode_options
from dwd.objects.encryption import EncryptionMode
from dwd.objects.s3protocol.xml_write import NAMESPACE, document, escape

ACTIONS = {
    "accelerate": Action.GET_ACCELERATE_CONFIGURATION,
    "encryption": Action.GET_ENCRYPTION_CONFIGURATION,
    "location": Action.GET_BUCKET_LOCATION,
    "requestPayment": Action.GET_BUCKET_REQUEST_PAYMENT,
    "versioning": Action.GET_BUCKET_VERSIONING,
    "website": Action.GET_BUCKET_WEBSITE,
}
"""What a caller must be allowed to see a setting."""
_DEFAULT_REGION = "us-east-1"

_DOCUMENTS = {
    "accelerate": document("AccelerateConfiguration"),
    "requestPayment": document("RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>"),
}
_ABSENT = {
    "website": ("s3.no_website", "The specified bucket does not have a website configuration"),
}

if ACTIONS.keys() != BUCKET_SETTINGS or ACTIONS.keys() != {
    *_DOCUMENTS,
    *_ABSENT,
    "encryption",
    "location",
    "versioning",
}:
    raise InvariantViolation("every readable bucket setting has an answer")


async def handle(exchange: Exchange) -> Reply:
    setting = next(name for name in exchange.head.query if name in BUCKET_SETTINGS)
    info = await exchange.objects.bucket(
        exchange.caller, exchange.head.bucket, action=ACTIONS[setting], deadline=exchange.deadline()
    )
    if setting == "location":
        return xml_reply(_location(exchange.options.region))
    if setting == "versioning":
        return xml_reply(versioning_document(info.versioning))
    if setting == "encryption":
        options = decode_options(await exchange.kept_document(ENCRYPTION_OPTIONS))
        if info.encryption.mode is EncryptionMode.NONE and options.blocks_customer_keys is None:
            raise NotFound(
                "s3.no_encryption", "The server side encryption configuration was not found", bucket=info.name
            )
        return xml_reply(bucket_encryption_document(info.encryption, options))
    if setting in _ABSENT:
        code, message = _ABSENT[setting]
        raise NotFound(code, message, bucket=info.name)
    return xml_reply(_DOCUMENTS[setting])


def _location(region: str) -> bytes:
    """An empty element means us-east-1."""
    name = "" if region == _DEFAULT_REGION else escape(region)
    return (
        f'<?xml version="1.0" encoding="UTF-8"?>\n<LocationConstraint xmlns="{NAMESPACE}">{name}</LocationConstraint>'
    ).encode()
