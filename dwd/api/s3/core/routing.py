"""Maps a request to an operation by its method, target (service, bucket or object) and sub-resource.

A sub-resource is a query parameter that selects an operation, such as `?tagging`.

Invariants: a known but unsupported sub-resource is always rejected (s3.not_implemented), even next to a supported one.
Unknown parameters are ignored, as on AWS. But a plain PUT or DELETE is rejected if a parameter looks like a misspelled
sub-resource, because it would otherwise overwrite or delete its target.

Hazard: if AWS adds a sub-resource that this module does not list, it may be ignored like any unknown parameter. The
plain GET, PUT or DELETE then runs instead. A test therefore compares the list with botocore's.
"""

from enum import Enum

from dwd.api.s3.core.head import RequestHead
from dwd.base.errors import InvalidArgument

NAME_CHARACTERS_MAX = 64
_WITH_VALUE = {"PUT": ("partnumber",), "DELETE": ("uploadid", "versionid")}
_WITHOUT_VALUE = ("acl", "annotation", "encryption", "legalhold", "renameobject", "retention", "tagging", "tags")


class Operation(Enum):
    """The S3 operations. Most values are the operation's name in AWS's API."""

    LIST_BUCKETS = "ListBuckets"
    CREATE_BUCKET = "CreateBucket"
    HEAD_BUCKET = "HeadBucket"
    DELETE_BUCKET = "DeleteBucket"
    LIST_OBJECTS = "ListObjects"
    LIST_OBJECTS_V2 = "ListObjectsV2"
    LIST_UPLOADS = "ListMultipartUploads"
    DELETE_OBJECTS = "DeleteObjects"
    GET_BUCKET_SETTING = "GetBucketSetting"
    LIST_VERSIONS = "ListObjectVersions"
    PUT_BUCKET_VERSIONING = "PutBucketVersioning"
    POST_OBJECT = "PostObject"
    PREFLIGHT = "CORSPreflight"
    GET_BUCKET_CORS = "GetBucketCors"
    PUT_BUCKET_CORS = "PutBucketCors"
    DELETE_BUCKET_CORS = "DeleteBucketCors"
    GET_NOTIFICATION = "GetBucketNotificationConfiguration"
    PUT_NOTIFICATION = "PutBucketNotificationConfiguration"
    GET_LOGGING = "GetBucketLogging"
    PUT_LOGGING = "PutBucketLogging"
    GET_BUCKET_REPLICATION = "GetBucketReplication"
    PUT_BUCKET_REPLICATION = "PutBucketReplication"
    DELETE_BUCKET_REPLICATION = "DeleteBucketReplication"
    GET_BUCKET_TAGGING = "GetBucketTagging"
    PUT_BUCKET_TAGGING = "PutBucketTagging"
    DELETE_BUCKET_TAGGING = "DeleteBucketTagging"
    GET_OBJECT_LOCK = "GetObjectLockConfiguration"
    PUT_OBJECT_LOCK = "PutObjectLockConfiguration"
    GET_BUCKET_LIFECYCLE = "GetBucketLifecycleConfiguration"
    PUT_BUCKET_LIFECYCLE = "PutBucketLifecycleConfiguration"
    DELETE_BUCKET_LIFECYCLE = "DeleteBucketLifecycle"
    PUT_BUCKET_ENCRYPTION = "PutBucketEncryption"
    DELETE_BUCKET_ENCRYPTION = "DeleteBucketEncryption"
    GET_BUCKET_POLICY = "GetBucketPolicy"
    PUT_BUCKET_POLICY = "PutBucketPolicy"
    DELETE_BUCKET_POLICY = "DeleteBucketPolicy"
    GET_BUCKET_POLICY_STATUS = "GetBucketPolicyStatus"
    GET_BUCKET_ACL = "GetBucketAcl"
    PUT_BUCKET_ACL = "PutBucketAcl"
    GET_BUCKET_OWNERSHIP = "GetBucketOwnershipControls"
    PUT_BUCKET_OWNERSHIP = "PutBucketOwnershipControls"
    DELETE_BUCKET_OWNERSHIP = "DeleteBucketOwnershipControls"
    GET_PUBLIC_ACCESS_BLOCK = "GetPublicAccessBlock"
    PUT_PUBLIC_ACCESS_BLOCK = "PutPublicAccessBlock"
    DELETE_PUBLIC_ACCESS_BLOCK = "DeletePublicAccessBlock"
    PUT_OBJECT = "PutObject"
    GET_OBJECT = "GetObject"
    HEAD_OBJECT = "HeadObject"
    GET_OBJECT_ATTRIBUTES = "GetObjectAttributes"
    DELETE_OBJECT = "DeleteObject"
    COPY_OBJECT = "CopyObject"
    GET_OBJECT_TAGGING = "GetObjectTagging"
    PUT_OBJECT_TAGGING = "PutObjectTagging"
    DELETE_OBJECT_TAGGING = "DeleteObjectTagging"
    GET_RETENTION = "GetObjectRetention"
    PUT_RETENTION = "PutObjectRetention"
    GET_LEGAL_HOLD = "GetObjectLegalHold"
    PUT_LEGAL_HOLD = "PutObjectLegalHold"
    GET_OBJECT_ACL = "GetObjectAcl"
    PUT_OBJECT_ACL = "PutObjectAcl"
    RESTORE_OBJECT = "RestoreObject"
    CREATE_UPLOAD = "CreateMultipartUpload"
    UPLOAD_PART = "UploadPart"
    UPLOAD_PART_COPY = "UploadPartCopy"
    COMPLETE_UPLOAD = "CompleteMultipartUpload"
    ABORT_UPLOAD = "AbortMultipartUpload"
    LIST_PARTS = "ListParts"
    GET_BUCKET_WEBSITE = "GetBucketWebsite"
    PUT_BUCKET_WEBSITE = "PutBucketWebsite"
    DELETE_BUCKET_WEBSITE = "DeleteBucketWebsite"
    WEBSITE = "GetWebsitePage"
    STS = "STS"
    MINIO_ADMIN = "MinioAdmin"
    LISTEN = "ListenBucketNotification"


BUCKET_SETTINGS = frozenset(
    {
        "accelerate",
        "encryption",
        "location",
        "requestPayment",
        "versioning",
    }
)
"""The bucket sub-resources that GET_BUCKET_SETTING serves."""
SUB_RESOURCES = BUCKET_SETTINGS | frozenset(
    {
        "abac",
        "acl",
        "analytics",
        "annotation",
        "attributes",
        "cors",
        "default-storage-class",
        "delete",
        "encryption",
        "intelligent-tiering",
        "legal-hold",
        "logging",
        "notification",
        "object-lock",
        "retention",
        "tagging",
        "inventory",
        "lifecycle",
        "metadataAnnotationTable",
        "metadataConfiguration",
        "metadataInventoryTable",
        "metadataJournalTable",
        "metadataTable",
        "metrics",
        "ownershipControls",
        "part",
        "partNumber",
        "policy",
        "policyStatus",
        "publicAccessBlock",
        "renameObject",
        "replication",
        "restore",
        "select",
        "session",
        "torrent",
        "uploadId",
        "uploads",
        "versions",
        "website",
    }
)
_OBJECT_EXTENSIONS = frozenset({"append", "symlink"})
"""The sub-resources that other vendors add to object writes.

They are rejected, because treating an append as a plain PUT would replace the object.
"""
_BUCKET_EXTENSIONS = frozenset(
    {
        "events",
        "mdsearch",
        "replication-check",
        "replication-metrics",
        "replication-reset",
        "replication-reset-status",
        "usage",
    }
)
"""The bucket sub-resources that other vendors add to S3. All but `events` are rejected as not implemented."""

_SERVICE = {("GET", ""): Operation.LIST_BUCKETS, ("GET", "events"): Operation.LISTEN}
_BUCKET = {
    ("PUT", ""): Operation.CREATE_BUCKET,
    ("HEAD", ""): Operation.HEAD_BUCKET,
    ("DELETE", ""): Operation.DELETE_BUCKET,
    ("GET", ""): Operation.LIST_OBJECTS,
    ("GET", "events"): Operation.LISTEN,
    ("GET", "uploads"): Operation.LIST_UPLOADS,
    ("POST", ""): Operation.POST_OBJECT,
    ("POST", "delete"): Operation.DELETE_OBJECTS,
    ("GET", "versions"): Operation.LIST_VERSIONS,
    ("PUT", "versioning"): Operation.PUT_BUCKET_VERSIONING,
    ("GET", "lifecycle"): Operation.GET_BUCKET_LIFECYCLE,
    ("PUT", "lifecycle"): Operation.PUT_BUCKET_LIFECYCLE,
    ("DELETE", "lifecycle"): Operation.DELETE_BUCKET_LIFECYCLE,
    ("PUT", "encryption"): Operation.PUT_BUCKET_ENCRYPTION,
    ("DELETE", "encryption"): Operation.DELETE_BUCKET_ENCRYPTION,
    **{("GET", name): Operation.GET_BUCKET_SETTING for name in BUCKET_SETTINGS},
    ("GET", "cors"): Operation.GET_BUCKET_CORS,
    ("PUT", "cors"): Operation.PUT_BUCKET_CORS,
    ("DELETE", "cors"): Operation.DELETE_BUCKET_CORS,
    ("GET", "website"): Operation.GET_BUCKET_WEBSITE,
    ("PUT", "website"): Operation.PUT_BUCKET_WEBSITE,
    ("DELETE", "website"): Operation.DELETE_BUCKET_WEBSITE,
    ("GET", "notification"): Operation.GET_NOTIFICATION,
    ("PUT", "notification"): Operation.PUT_NOTIFICATION,
    ("GET", "logging"): Operation.GET_LOGGING,
    ("PUT", "logging"): Operation.PUT_LOGGING,
    ("GET", "replication"): Operation.GET_BUCKET_REPLICATION,
    ("PUT", "replication"): Operation.PUT_BUCKET_REPLICATION,
    ("DELETE", "replication"): Operation.DELETE_BUCKET_REPLICATION,
    ("GET", "tagging"): Operation.GET_BUCKET_TAGGING,
    ("PUT", "tagging"): Operation.PUT_BUCKET_TAGGING,
    ("DELETE", "tagging"): Operation.DELETE_BUCKET_TAGGING,
    ("GET", "object-lock"): Operation.GET_OBJECT_LOCK,
    ("PUT", "object-lock"): Operation.PUT_OBJECT_LOCK,
    ("GET", "policy"): Operation.GET_BUCKET_POLICY,
    ("PUT", "policy"): Operation.PUT_BUCKET_POLICY,
    ("DELETE", "policy"): Operation.DELETE_BUCKET_POLICY,
    ("GET", "policyStatus"): Operation.GET_BUCKET_POLICY_STATUS,
    ("GET", "acl"): Operation.GET_BUCKET_ACL,
    ("PUT", "acl"): Operation.PUT_BUCKET_ACL,
    ("GET", "ownershipControls"): Operation.GET_BUCKET_OWNERSHIP,
    ("PUT", "ownershipControls"): Operation.PUT_BUCKET_OWNERSHIP,
    ("DELETE", "ownershipControls"): Operation.DELETE_BUCKET_OWNERSHIP,
    ("GET", "publicAccessBlock"): Operation.GET_PUBLIC_ACCESS_BLOCK,
    ("PUT", "publicAccessBlock"): Operation.PUT_PUBLIC_ACCESS_BLOCK,
    ("DELETE", "publicAccessBlock"): Operation.DELETE_PUBLIC_ACCESS_BLOCK,
}
_OBJECT = {
    ("PUT", ""): Operation.PUT_OBJECT,
    ("GET", ""): Operation.GET_OBJECT,
    ("GET", "partNumber"): Operation.GET_OBJECT,
    ("HEAD", ""): Operation.HEAD_OBJECT,
    ("HEAD", "partNumber"): Operation.HEAD_OBJECT,
    ("GET", "attributes"): Operation.GET_OBJECT_ATTRIBUTES,
    ("DELETE", ""): Operation.DELETE_OBJECT,
    ("POST", "uploads"): Operation.CREATE_UPLOAD,
    ("PUT", "uploadId"): Operation.UPLOAD_PART,
    ("POST", "uploadId"): Operation.COMPLETE_UPLOAD,
    ("DELETE", "uploadId"): Operation.ABORT_UPLOAD,
    ("GET", "uploadId"): Operation.LIST_PARTS,
    ("GET", "tagging"): Operation.GET_OBJECT_TAGGING,
    ("PUT", "tagging"): Operation.PUT_OBJECT_TAGGING,
    ("DELETE", "tagging"): Operation.DELETE_OBJECT_TAGGING,
    ("GET", "retention"): Operation.GET_RETENTION,
    ("PUT", "retention"): Operation.PUT_RETENTION,
    ("POST", "restore"): Operation.RESTORE_OBJECT,
    ("GET", "legal-hold"): Operation.GET_LEGAL_HOLD,
    ("PUT", "legal-hold"): Operation.PUT_LEGAL_HOLD,
    ("GET", "acl"): Operation.GET_OBJECT_ACL,
    ("PUT", "acl"): Operation.PUT_OBJECT_ACL,
}
_METHODS = frozenset({"GET", "HEAD", "PUT", "POST", "DELETE"})


def route(head: RequestHead) -> Operation:
    """Returns the requested operation. Raises InvalidArgument s3.not_implemented, s3.method_not_allowed."""
    if head.method == "OPTIONS" and head.bucket:
        return Operation.PREFLIGHT
    if not head.bucket and _is_sts(head):
        return Operation.STS
    table = _OBJECT if head.key else _BUCKET if head.bucket else _SERVICE
    resource = sub_resource(head) if head.query else ""
    operation = table.get((head.method, resource))
    if operation is None:
        raise _routing_error(head, table, resource)
    if operation is Operation.PUT_OBJECT and "x-amz-copy-source" in head.headers:
        return Operation.COPY_OBJECT
    if operation is Operation.UPLOAD_PART and "x-amz-copy-source" in head.headers:
        return Operation.UPLOAD_PART_COPY
    if operation is Operation.LIST_OBJECTS and head.query.get("list-type") == "2":
        return Operation.LIST_OBJECTS_V2
    return operation


def sub_resource(head: RequestHead) -> str:
    """Returns the sub-resource that the query names, or "".

    If the query names several, an unsupported sub-resource takes precedence, followed by uploadId.
    """
    table = _OBJECT if head.key else _BUCKET if head.bucket else _SERVICE
    resource = ""
    for name, value in head.query.items():
        if name == "partNumber":
            resource = resource or name
        elif name in SUB_RESOURCES:
            if (head.method, name) not in table:
                return name
            if resource != "uploadId":
                resource = name
        elif _is_vendor_subresource(head, name):
            return name
        elif name == "versionId" and not value:
            raise InvalidArgument(
                "s3.invalid_argument", "Version id cannot be the empty string", argument_name="versionId"
            )
    if not resource and head.method in {"PUT", "DELETE"}:
        return find_misspelled_subresource(head)
    return resource


def _generate_typo_variants(word: str) -> set[str]:
    """Returns the word and every variant of it with one letter removed.

    Two words that differ by one typo share a variant.
    """
    return {word, *(word[:index] + word[index + 1 :] for index in range(len(word)))}


_VARIANTS = frozenset(variant for word in _WITHOUT_VALUE for variant in _generate_typo_variants(word))


def find_misspelled_subresource(head: RequestHead) -> str:
    """Returns the first parameter of a PUT or DELETE that looks like an unknown sub-resource, or "".

    This keeps `DELETE /b/k?taging` from deleting the object. In a bucket request, every alphabetic parameter without a
    value counts as a sub-resource, because AWS keeps adding bucket settings.
    """
    for name, value in head.query.items():
        if name == "versionId" or len(name) > NAME_CHARACTERS_MAX or name.startswith(("x-", "X-")):
            continue
        word = name.lower().replace("-", "").replace("_", "").strip()
        if word in _WITH_VALUE[head.method]:
            return name
        if not value and word.isalpha() and (not head.key or _VARIANTS & _generate_typo_variants(word)):
            return name
    return ""


def _is_sts(head: RequestHead) -> bool:
    is_form = head.headers.get("content-type", "").lower().startswith("application/x-www-form-urlencoded")
    return (head.method == "POST" and is_form) or (head.method in {"GET", "POST"} and "Action" in head.query)


def _is_vendor_subresource(head: RequestHead, name: str) -> bool:
    if head.key:
        return name in _OBJECT_EXTENSIONS and head.method not in {"GET", "HEAD"}
    return name in _BUCKET_EXTENSIONS


def _routing_error(head: RequestHead, table: dict[tuple[str, str], Operation], resource: str) -> InvalidArgument:
    if head.method in _METHODS and resource:
        return InvalidArgument(
            "s3.not_implemented",
            "A parameter you provided implies functionality that is not implemented",
            parameter=resource,
        )
    allowed = ", ".join(sorted(method for method, name in table if name == resource))
    return InvalidArgument(
        "s3.method_not_allowed",
        "The specified method is not allowed against this resource.",
        method=head.method[:16],
        allow=allowed,
    )
