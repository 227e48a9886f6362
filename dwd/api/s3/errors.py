"""Maps dwd errors to S3 error codes, HTTP statuses and error documents.

An error is looked up by its code first, then by its class. The messages of internal errors, such as those of Raft or of
devices, are replaced. A client thus learns what to do, but not which node failed.

Source: AWS "Error responses" (list of error codes), and MinIO's cmd/api-errors.go.
"""

from dwd.api.s3.core.versions import deletion_headers
from dwd.base import errors
from dwd.base.card_numbers import mask_card_numbers
from dwd.base.errors import DwError
from dwd.base.fixed_limits import is_fixed_limit_error
from dwd.base.formats.compliance import REFUSAL
from dwd.base.frozen import frozen
from dwd.objects.s3protocol.xml_write import document, element

RETRY_AFTER_SECONDS = 1


@frozen(kw_only=False)
class S3Error:
    """An S3 error code and HTTP status. `message`, if set, replaces the internal error's message."""

    code: str
    status: int
    message: str = ""


_INTERNAL = S3Error("InternalError", 500, "We encountered an internal error. Please try again.")
_UNAVAILABLE = S3Error("ServiceUnavailable", 503, "Service is unable to handle request. Please try again.")
_SLOW_DOWN = S3Error("SlowDown", 503, "Please reduce your request rate.")

BY_CODE = {
    "access.malformed_acl": S3Error("MalformedACLError", 400),
    "access.malformed_policy": S3Error("MalformedPolicy", 400),
    "access.value_too_long": S3Error("InvalidRequest", 400),
    "blocks.depot_away": S3Error("ServiceUnavailable", 503),
    "blocks.no_placement": S3Error("ServiceUnavailable", 503),
    "blocks.no_space": S3Error("ServiceUnavailable", 503),
    "security.locked_out": S3Error("InvalidAccessKeyId", 403),
    "s3.temporary_redirect": S3Error("TemporaryRedirect", 307),
    "geo.bucket_elsewhere": S3Error("InvalidBucketState", 409),
    "geo.stale_copies": S3Error("InvalidBucketState", 409),
    "geo.maybe_deleted": S3Error("InvalidBucketState", 409),
    "geo.level_not_offered": S3Error("NotImplemented", 501),
    "geo.no_federation": S3Error("NotImplemented", 501),
    "objects.kms_unavailable": S3Error("ServiceUnavailable", 503),
    "geo.not_here_yet": S3Error("ServiceUnavailable", 503),
    "restore.not_here_yet": S3Error("ServiceUnavailable", 503),
    "restore.object_lost": S3Error("ObjectLost", 503),
    "restore.locks_unknown": S3Error("ServiceUnavailable", 503),
    "backup.deleted_keys": S3Error("ServiceUnavailable", 503),
    "geo.relearning": S3Error("ServiceUnavailable", 503),
    "geo.bytes_away": S3Error("ServiceUnavailable", 503),
    "geo.strong_changing": S3Error("ServiceUnavailable", 503),
    "geo.undecided": S3Error("ServiceUnavailable", 503),
    "geo.no_quorum": S3Error("ServiceUnavailable", 503),
    "geo.quorum_incomplete": S3Error("ServiceUnavailable", 503),
    "geo.rpo_exceeded": S3Error("SlowDown", 503),
    "geo.region_removed": S3Error("ServiceUnavailable", 503),
    "geo.region_closed": S3Error("ServiceUnavailable", 503),
    "objects.acl_blocked": S3Error("InvalidBucketAclWithBlockPublicAccessError", 400),
    "objects.acl_in_the_way": S3Error("InvalidBucketAclWithObjectOwnership", 400),
    "objects.acl_not_supported": S3Error("AccessControlListNotSupported", 400),
    "objects.bucket_exists": S3Error("BucketAlreadyExists", 409),
    "objects.bucket_not_empty": S3Error("BucketNotEmpty", 409),
    "meta.buckets": S3Error("TooManyBuckets", 400),
    "objects.bucket_owned_by_you": S3Error("BucketAlreadyOwnedByYou", 409),
    "objects.checksum_mismatch": S3Error("BadDigest", 400),
    "objects.checksum_not_combinable": S3Error("InvalidRequest", 400),
    "objects.customer_key_invalid": S3Error("InvalidArgument", 400),
    "objects.customer_key_needed": S3Error("InvalidRequest", 400),
    "objects.customer_key_not_used": S3Error("InvalidRequest", 400),
    "objects.customer_key_wrong": S3Error("AccessDenied", 403),
    "objects.named_key_disabled": S3Error("KMS.DisabledException", 400),
    "objects.named_key_needed": S3Error("InvalidArgument", 400),
    "objects.no_such_named_key": S3Error("KMS.NotFoundException", 400),
    "objects.idempotency_key_reused": S3Error("InvalidRequest", 400),
    "objects.invalid_bucket_name": S3Error("InvalidBucketName", 400),
    "objects.invalid_key": S3Error("InvalidArgument", 400),
    "objects.key_climbs": S3Error("InvalidURI", 400),
    "objects.key_too_long": S3Error("KeyTooLongError", 400),
    "objects.metadata_too_large": S3Error("MetadataTooLarge", 400),
    "objects.rule_broken": S3Error("InvalidRequest", 400),
    "objects.rule_size": S3Error("EntityTooLarge", 400),
    "objects.too_large": S3Error("EntityTooLarge", 400),
    "objects.invalid_part": S3Error("InvalidPart", 400),
    "objects.invalid_part_order": S3Error("InvalidPartOrder", 400),
    "objects.no_ownership": S3Error("OwnershipControlsNotFoundError", 404),
    "objects.no_policy": S3Error("NoSuchBucketPolicy", 404),
    "objects.no_public_access_block": S3Error("NoSuchPublicAccessBlockConfiguration", 404),
    "objects.no_such_address": S3Error("UnresolvableGrantByEmailAddress", 400),
    "objects.no_such_bucket": S3Error("NoSuchBucket", 404),
    "objects.no_such_grantee": S3Error("InvalidArgument", 400),
    "objects.no_such_key": S3Error("NoSuchKey", 404),
    "objects.no_such_part": S3Error("InvalidPartNumber", 416),
    "objects.bucket_without_lock": S3Error("InvalidRequest", 400),
    "objects.invalid_storage_class": S3Error("InvalidStorageClass", 400),
    "objects.invalid_version": S3Error("InvalidArgument", 400),
    "objects.is_delete_marker": S3Error("MethodNotAllowed", 405),
    "objects.locked": S3Error("AccessDenied", 403, "Access Denied because object protected by object lock."),
    "objects.locked_bucket": S3Error("InvalidBucketState", 409),
    "objects.object_lock": S3Error("InvalidRequest", 400),
    "objects.versioning_needed": S3Error("InvalidBucketState", 409),
    "s3.invalid_retention_period": S3Error("InvalidRetentionPeriod", 400),
    "s3.cors_damaged": _INTERNAL,
    "s3.cors_refused": S3Error("AccessForbidden", 403),
    "s3.form_too_large": S3Error("MaxPostPreDataLengthExceeded", 400),
    "s3.invalid_policy": S3Error("InvalidPolicyDocument", 400),
    "s3.malformed_form": S3Error("MalformedPOSTRequest", 400),
    "s3.policy_refuses": S3Error("AccessDenied", 403),
    "s3.logging_damaged": _INTERNAL,
    "s3.expired_token": S3Error("ExpiredToken", 400),
    "s3.invalid_token": S3Error("InvalidToken", 400),
    "s3.invalid_redirect": S3Error("InvalidRedirectLocation", 400),
    "s3.invalid_tag": S3Error("InvalidTag", 400),
    "s3.no_lock": S3Error("NoSuchObjectLockConfiguration", 404),
    "objects.no_such_version": S3Error("NoSuchVersion", 404),
    "objects.versioning": S3Error("IllegalVersioningConfigurationException", 400),
    "objects.no_such_upload": S3Error("NoSuchUpload", 404),
    "objects.part_encryption": S3Error("InvalidArgument", 400),
    "objects.part_too_small": S3Error("EntityTooSmall", 400),
    "objects.null_is_not_fixed": S3Error("NotImplemented", 501),
    "objects.precondition_failed": S3Error("PreconditionFailed", 412),
    "objects.public_blocked": S3Error("AccessDenied", 403),
    "objects.size_mismatch": S3Error("InvalidRequest", 400),
    "meta.quota_exceeded": S3Error("QuotaExceeded", 403),
    "objects.range_not_satisfiable": S3Error("InvalidRange", 416),
    "s3.access_denied": S3Error("AccessDenied", 403),
    "s3.authorization_malformed": S3Error("AuthorizationHeaderMalformed", 400),
    "s3.bad_digest": S3Error("BadDigest", 400),
    "s3.bad_http": S3Error("BadRequest", 400),
    "s3.content_sha256_mismatch": S3Error("XAmzContentSHA256Mismatch", 400),
    "s3.entity_too_large": S3Error("EntityTooLarge", 400),
    "s3.head_too_large": S3Error("RequestHeaderSectionTooLarge", 400),
    "s3.illegal_location": S3Error("IllegalLocationConstraintException", 400),
    "s3.incomplete_body": S3Error("IncompleteBody", 400),
    "s3.invalid_access_key": S3Error("InvalidAccessKeyId", 403),
    "s3.invalid_argument": S3Error("InvalidArgument", 400),
    "s3.invalid_chunk_size": S3Error("InvalidChunkSizeError", 403),
    "s3.invalid_digest": S3Error("InvalidDigest", 400),
    "s3.invalid_encryption_algorithm": S3Error("InvalidEncryptionAlgorithmError", 400),
    "s3.invalid_request": S3Error("InvalidRequest", 400),
    "s3.not_archived": S3Error("InvalidObjectState", 403),
    "s3.invalid_uri": S3Error("InvalidURI", 400),
    "s3.malformed_trailer": S3Error("MalformedTrailerError", 400),
    "s3.malformed_xml": S3Error("MalformedXML", 400),
    "s3.metadata_too_large": S3Error("MetadataTooLarge", 400),
    "s3.method_not_allowed": S3Error("MethodNotAllowed", 405),
    "s3.missing_acl": S3Error("MissingSecurityHeader", 400),
    "s3.missing_content_length": S3Error("MissingContentLength", 411),
    "s3.no_cors": S3Error("NoSuchCORSConfiguration", 404),
    "s3.no_encryption": S3Error("ServerSideEncryptionConfigurationNotFoundError", 404),
    "s3.no_lifecycle": S3Error("NoSuchLifecycleConfiguration", 404),
    "s3.no_object_lock": S3Error("ObjectLockConfigurationNotFoundError", 404),
    "s3.no_replication": S3Error("ReplicationConfigurationNotFoundError", 404),
    "s3.no_tags": S3Error("NoSuchTagSet", 404),
    "s3.no_website": S3Error("NoSuchWebsiteConfiguration", 404),
    "s3.not_implemented": S3Error("NotImplemented", 501),
    "s3.query_malformed": S3Error("AuthorizationQueryParametersError", 400),
    "s3.request_time_too_skewed": S3Error("RequestTimeTooSkewed", 403),
    "s3.request_timeout": S3Error("RequestTimeout", 400),
    "s3.signature_does_not_match": S3Error("SignatureDoesNotMatch", 403),
    "s3.signed_for_other_method": S3Error("SignatureDoesNotMatch", 403),
    "s3.unexpected_content": S3Error("UnexpectedContent", 400),
    "s3.slow_down": S3Error("SlowDown", 503),
    "s3.failed_over": S3Error("ServiceUnavailable", 503),
}

BY_KIND: tuple[tuple[type[DwError], S3Error], ...] = (
    (errors.InvalidArgument, S3Error("InvalidArgument", 400)),
    (errors.NotFound, S3Error("NoSuchKey", 404)),
    (errors.AlreadyExists, S3Error("OperationAborted", 409)),
    (errors.Conflict, S3Error("OperationAborted", 409, "A conflicting operation is in progress. Please try again.")),
    (errors.Unauthenticated, S3Error("AccessDenied", 403, "Access Denied.")),
    (errors.PermissionDenied, S3Error("AccessDenied", 403, "Access Denied.")),
    (errors.Busy, _SLOW_DOWN),
    (errors.NoSpace, S3Error("ServiceUnavailable", 503, "The storage is full. Please try again later.")),
    (errors.Unavailable, _UNAVAILABLE),
    (errors.DeadlineExceeded, _UNAVAILABLE),
    (errors.OutcomeUnknown, _INTERNAL),
)


_WHOLE_SENTENCES = {
    "BucketAlreadyOwnedByYou": "Your previous request to create the named bucket succeeded and you already own it.",
    "NoSuchBucket": "The specified bucket does not exist",
    "NoSuchKey": "The specified key does not exist.",
    "NoSuchUpload": (
        "The specified multipart upload does not exist. "
        "The upload ID may be invalid, or the upload may have been aborted or completed."
    ),
    "NoSuchVersion": "The specified version does not exist.",
    "InvalidRange": "The requested range is not satisfiable",
    "PreconditionFailed": "At least one of the pre-conditions you specified did not hold",
}
"""The messages that programs compare as a whole. The document's other elements have the details."""
_FIRST_SENTENCES = {
    "BucketAlreadyExists": "The requested bucket name is not available.",
    "BucketNotEmpty": "The bucket you tried to delete is not empty",
    "EntityTooLarge": "Your proposed upload exceeds the maximum allowed object size.",
    "EntityTooSmall": "Your proposed upload is smaller than the minimum allowed object size.",
    "IncompleteBody": "You did not provide the number of bytes specified by the Content-Length HTTP header.",
    "InvalidBucketName": "The specified bucket is not valid.",
    "InvalidPart": "One or more of the specified parts could not be found.",
    "InvalidPartNumber": "The requested partnumber is not satisfiable",
    "InvalidPartOrder": "The list of parts was not in ascending order.",
    "KeyTooLongError": "Your key is too long",
    "MetadataTooLarge": "Your metadata headers exceed the maximum allowed metadata size.",
    "MethodNotAllowed": "The specified method is not allowed against this resource.",
    "NoSuchBucketPolicy": "The bucket policy does not exist",
    "NoSuchCORSConfiguration": "The CORS configuration does not exist",
    "NoSuchLifecycleConfiguration": "The lifecycle configuration does not exist",
    "NoSuchObjectLockConfiguration": "The specified object does not have a ObjectLock configuration",
    "NoSuchTagSet": "The TagSet does not exist",
    "ObjectLockConfigurationNotFoundError": "Object Lock configuration does not exist for this bucket",
    "ReplicationConfigurationNotFoundError": "The replication configuration was not found",
    "ServerSideEncryptionConfigurationNotFoundError": "The server side encryption configuration was not found",
}
"""The sentences that programs search for. dwd's details follow them."""


def format_message(error: DwError, answer: S3Error) -> str:
    """Returns the message for a client, which starts with the usual sentence of its code."""
    message, sentence = answer.message or error.message, _FIRST_SENTENCES.get(answer.code, "")
    if error.code in BY_CODE and answer.code in _WHOLE_SENTENCES:
        return _WHOLE_SENTENCES[answer.code]
    sentence = sentence or _WHOLE_SENTENCES.get(answer.code, "")
    if message.startswith(sentence.removesuffix(".")):
        return message if len(message) > len(sentence) else sentence
    return f"{sentence} ({message.removesuffix('.')})"


def s3_error(error: DwError) -> S3Error:
    """Returns the S3 code and status for `error`, falling back to InternalError."""
    mapped = BY_CODE.get(error.code)
    if mapped is not None:
        names_remedy = error.code == "blocks.no_placement" and error.hint
        return S3Error(mapped.code, mapped.status, f"{error.message}; {error.hint}") if names_remedy else mapped
    if isinstance(error, errors.OutcomeUnknown) and error.fields.get("errno") == "ENOSPC":
        return S3Error("ServiceUnavailable", 503, "The storage is full. The request may still take effect later.")
    if isinstance(error, errors.Unavailable) and error.fields.get("committed"):
        return S3Error("ServiceUnavailable", 503, "A change was committed. Check the result on another node.")
    # Clients show only the message, and it has to name the control and the remedy.
    if error.code.startswith("approval.") or (
        isinstance(error, errors.PermissionDenied) and error.code.startswith((REFUSAL, "classification.", "crypto."))
    ):
        return S3Error("AccessDenied", 403, f"{error.message}; {error.hint}")
    if is_fixed_limit_error(error):
        return S3Error("InvalidRequest", 400)
    return next((answer for kind, answer in BY_KIND if isinstance(error, kind)), _INTERNAL)


def error_document(error: DwError, answer: S3Error, *, resource: str, request_id: str) -> bytes:
    """Renders the Error document. For errors in BY_CODE, each field becomes an element with a CamelCase name."""
    message = format_message(error, answer)
    if error.code == "s3.malformed_xml" and "why" in error.fields:  # most clients show only the message
        message += f": {error.fields['why']}"
    content = [element("Code", answer.code), element("Message", message)]
    if error.code in BY_CODE:
        content += [
            element(_FIELD_NAMES.get(name) or _to_camel_case(name), value)
            for name, value in error.fields.items()
            if not isinstance(value, float) and name not in _IN_HEADERS
        ]
    content += [element("Resource", mask_card_numbers(resource))]
    content += [element("RequestId", request_id), element("HostId", request_id)]
    return document("Error", *content, namespace=False)


def error_headers(error: DwError, answer: S3Error) -> dict[str, str]:
    """Returns the headers that accompany the error, such as Retry-After or Content-Range."""
    if answer.status == 503:
        return {"Retry-After": str(error.fields.get("retry_after_seconds", RETRY_AFTER_SECONDS))}
    if answer.status == 307:
        return {"Location": str(error.fields.get("location", ""))}
    if answer.status == 416 and "size" in error.fields:
        return {"Content-Range": f"bytes */{error.fields['size']}"}
    if error.fields.get("marker"):
        return deletion_headers(str(error.fields.get("version", "")), marker=True)
    if answer.status == 405 and error.fields.get("allow"):
        return {"Allow": str(error.fields["allow"])}
    return {}


_IN_HEADERS = frozenset({"location", "marker", "retry_after_seconds", "version"})
_FIELD_NAMES = {"bucket": "BucketName", "size": "ActualObjectSize"}


def _to_camel_case(name: str) -> str:
    return "".join(part.capitalize() for part in name.split("_"))
