"""Handles requests for a bucket's versioning, default encryption and replication.

It also serves the settings that are the same for every bucket, such as the location.
"""

from functools import partial

from dwd.api.s3.core.encryption import bucket_encryption_document, read_bucket_encryption
from dwd.api.s3.core.replication import parse_replication_rules, replication_document
from dwd.api.s3.core.routing import BUCKET_SETTINGS
from dwd.api.s3.core.versions import read_versioning, versioning_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import InvariantViolation, NotFound
from dwd.base.units import KIB
from dwd.objects.access.actions import Action
from dwd.objects.core.encryption_options import ENCRYPTION_OPTIONS, NO_OPTIONS, decode_options
from dwd.objects.encryption import EncryptionMode
from dwd.objects.s3protocol.xml_write import NAMESPACE, document, escape

DOCUMENT_BYTES_MAX = 16 * KIB
REPLICATION_BYTES_MAX = 128 * KIB
ACTIONS = {
    "accelerate": Action.GET_ACCELERATE_CONFIGURATION,
    "encryption": Action.GET_ENCRYPTION_CONFIGURATION,
    "location": Action.GET_BUCKET_LOCATION,
    "requestPayment": Action.GET_BUCKET_REQUEST_PAYMENT,
    "versioning": Action.GET_BUCKET_VERSIONING,
}
"""The permission needed to read each setting."""
_DEFAULT_REGION = "us-east-1"

_DOCUMENTS = {
    "accelerate": document("AccelerateConfiguration"),
    "requestPayment": document("RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>"),
}

if ACTIONS.keys() != BUCKET_SETTINGS or ACTIONS.keys() != {*_DOCUMENTS, "encryption", "location", "versioning"}:
    raise InvariantViolation("every readable bucket setting must have a response")


async def handle_get(exchange: Exchange) -> Reply:
    """Returns the bucket setting that the query names, which is one of BUCKET_SETTINGS.

    A setting that dwd does not support is reported with AWS's default value.
    Source: AWS GetBucketLocation, GetBucketVersioning, GetBucketAcl and their like.
    """
    setting = next(name for name in exchange.head.query if name in BUCKET_SETTINGS)
    info = await exchange.objects.bucket(
        exchange.caller, exchange.head.bucket, action=ACTIONS[setting], deadline=exchange.deadline()
    )
    if setting == "location":
        return xml_reply(_render_location(exchange.options.region))
    if setting == "versioning":
        return xml_reply(versioning_document(info.versioning))
    if setting == "encryption":
        options = decode_options(await exchange.read_document(ENCRYPTION_OPTIONS))
        if info.encryption.mode is EncryptionMode.NONE and options.blocks_customer_keys is None:
            raise NotFound(
                "s3.no_encryption", "The server side encryption configuration was not found", bucket=info.name
            )
        return xml_reply(bucket_encryption_document(info.encryption, options))
    return xml_reply(_DOCUMENTS[setting])


async def handle_put_versioning(exchange: Exchange) -> Reply:
    """Handles PutBucketVersioning (PUT /bucket?versioning)."""
    versioning = await exchange.parse_body(read_versioning, DOCUMENT_BYTES_MAX)
    await exchange.objects.set_versioning(
        exchange.caller, exchange.head.bucket, versioning, deadline=exchange.deadline()
    )
    return Reply()


async def handle_put_encryption(exchange: Exchange) -> Reply:
    """Handles PutBucketEncryption (PUT /bucket?encryption)."""
    encryption, options = await exchange.parse_body(read_bucket_encryption, DOCUMENT_BYTES_MAX)
    await exchange.objects.set_bucket_at_rest(
        exchange.caller, exchange.head.bucket, encryption=encryption, options=options, deadline=exchange.deadline()
    )
    return Reply()


async def handle_delete_encryption(exchange: Exchange) -> Reply:
    """Handles DeleteBucketEncryption, which reverts the bucket to the cluster's default encryption.

    Source: AWS DeleteBucketEncryption.
    """
    await exchange.objects.set_bucket_at_rest(
        exchange.caller, exchange.head.bucket, to_default=True, options=NO_OPTIONS, deadline=exchange.deadline()
    )
    return Reply(status=204)


async def handle_get_replication(exchange: Exchange) -> Reply:
    """Answers GetBucketReplication."""
    bucket = exchange.head.bucket
    rules = await exchange.objects.destinations(exchange.caller, bucket, deadline=exchange.deadline())
    if not rules:
        raise NotFound("s3.no_replication", "The replication configuration was not found", bucket=bucket)
    return xml_reply(replication_document(bucket, rules))


async def handle_put_replication(exchange: Exchange) -> Reply:
    """Answers PutBucketReplication."""
    bucket = exchange.head.bucket
    rules = await exchange.parse_body(partial(parse_replication_rules, bucket=bucket), REPLICATION_BYTES_MAX)
    await exchange.objects.set_destinations(exchange.caller, bucket, rules, deadline=exchange.deadline())
    return Reply(status=200)


async def handle_delete_replication(exchange: Exchange) -> Reply:
    """Answers DeleteBucketReplication."""
    await exchange.objects.set_destinations(exchange.caller, exchange.head.bucket, (), deadline=exchange.deadline())
    return Reply(status=204)


def _render_location(region: str) -> bytes:
    """Renders a LocationConstraint, which is empty for us-east-1."""
    name = "" if region == _DEFAULT_REGION else escape(region)
    return (
        f'<?xml version="1.0" encoding="UTF-8"?>\n<LocationConstraint xmlns="{NAMESPACE}">{name}</LocationConstraint>'
    ).encode()
