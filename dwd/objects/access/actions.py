"""Lists all S3 policy actions for buckets and objects.

Unimplemented actions are included, so that policies written for S3 can be stored.

Source: AWS Service Authorization Reference, "Actions, resources, and condition keys for Amazon S3".
"""

import re
from enum import Enum

from dwd.objects.access.patterns import Pattern, split_pattern
from dwd.objects.access.policy_errors import PolicyRule, policy_error

_PREFIX = "s3:"
_OTHER_SERVICE = re.compile(r"(?!s3:)[a-z0-9-]+:[a-z0-9*?]+")
_S3_CONTROL = re.compile(
    r"s3:(?:describe|[a-z*]*?(?:accesspoint|accessgrant|storagelens|job|accountpublic|dataaccess))[a-z*]*+"
)


class Action(Enum):
    """A policy action. Its value is the resource type and the action's name."""

    CREATE_BUCKET = "cluster:CreateBucket"
    LIST_ALL_MY_BUCKETS = "cluster:ListAllMyBuckets"
    CREATE_BUCKET_METADATA_TABLE_CONFIGURATION = "bucket:CreateBucketMetadataTableConfiguration"
    DELETE_BUCKET = "bucket:DeleteBucket"
    DELETE_BUCKET_METADATA_TABLE_CONFIGURATION = "bucket:DeleteBucketMetadataTableConfiguration"
    DELETE_BUCKET_POLICY = "bucket:DeleteBucketPolicy"
    DELETE_BUCKET_WEBSITE = "bucket:DeleteBucketWebsite"
    GET_ACCELERATE_CONFIGURATION = "bucket:GetAccelerateConfiguration"
    GET_ANALYTICS_CONFIGURATION = "bucket:GetAnalyticsConfiguration"
    GET_BUCKET_ABAC = "bucket:GetBucketAbac"
    GET_BUCKET_ACL = "bucket:GetBucketAcl"
    GET_BUCKET_CORS = "bucket:GetBucketCORS"
    GET_BUCKET_LOCATION = "bucket:GetBucketLocation"
    GET_BUCKET_LOGGING = "bucket:GetBucketLogging"
    GET_BUCKET_METADATA_TABLE_CONFIGURATION = "bucket:GetBucketMetadataTableConfiguration"
    GET_BUCKET_NOTIFICATION = "bucket:GetBucketNotification"
    GET_BUCKET_OBJECT_LOCK_CONFIGURATION = "bucket:GetBucketObjectLockConfiguration"
    GET_BUCKET_OWNERSHIP_CONTROLS = "bucket:GetBucketOwnershipControls"
    GET_BUCKET_POLICY = "bucket:GetBucketPolicy"
    GET_BUCKET_POLICY_STATUS = "bucket:GetBucketPolicyStatus"
    GET_BUCKET_PUBLIC_ACCESS_BLOCK = "bucket:GetBucketPublicAccessBlock"
    GET_BUCKET_REQUEST_PAYMENT = "bucket:GetBucketRequestPayment"
    GET_BUCKET_TAGGING = "bucket:GetBucketTagging"
    GET_BUCKET_VERSIONING = "bucket:GetBucketVersioning"
    GET_BUCKET_WEBSITE = "bucket:GetBucketWebsite"
    GET_ENCRYPTION_CONFIGURATION = "bucket:GetEncryptionConfiguration"
    GET_INTELLIGENT_TIERING_CONFIGURATION = "bucket:GetIntelligentTieringConfiguration"
    GET_INVENTORY_CONFIGURATION = "bucket:GetInventoryConfiguration"
    GET_LIFECYCLE_CONFIGURATION = "bucket:GetLifecycleConfiguration"
    GET_METRICS_CONFIGURATION = "bucket:GetMetricsConfiguration"
    GET_REPLICATION_CONFIGURATION = "bucket:GetReplicationConfiguration"
    LIST_BUCKET = "bucket:ListBucket"
    LIST_BUCKET_MULTIPART_UPLOADS = "bucket:ListBucketMultipartUploads"
    LIST_BUCKET_VERSIONS = "bucket:ListBucketVersions"
    LIST_TAGS_FOR_RESOURCE = "bucket:ListTagsForResource"
    LISTEN_BUCKET_NOTIFICATION = "bucket:ListenBucketNotification"  # MinIO's extension
    PAUSE_REPLICATION = "bucket:PauseReplication"
    PUT_ACCELERATE_CONFIGURATION = "bucket:PutAccelerateConfiguration"
    PUT_ANALYTICS_CONFIGURATION = "bucket:PutAnalyticsConfiguration"
    PUT_BUCKET_ABAC = "bucket:PutBucketAbac"
    PUT_BUCKET_ACL = "bucket:PutBucketAcl"
    PUT_BUCKET_CORS = "bucket:PutBucketCORS"
    PUT_BUCKET_LOGGING = "bucket:PutBucketLogging"
    PUT_BUCKET_NOTIFICATION = "bucket:PutBucketNotification"
    PUT_BUCKET_OBJECT_LOCK_CONFIGURATION = "bucket:PutBucketObjectLockConfiguration"
    PUT_BUCKET_OWNERSHIP_CONTROLS = "bucket:PutBucketOwnershipControls"
    PUT_BUCKET_POLICY = "bucket:PutBucketPolicy"
    PUT_BUCKET_PUBLIC_ACCESS_BLOCK = "bucket:PutBucketPublicAccessBlock"
    PUT_BUCKET_REQUEST_PAYMENT = "bucket:PutBucketRequestPayment"
    PUT_BUCKET_TAGGING = "bucket:PutBucketTagging"
    PUT_BUCKET_VERSIONING = "bucket:PutBucketVersioning"
    PUT_BUCKET_WEBSITE = "bucket:PutBucketWebsite"
    PUT_ENCRYPTION_CONFIGURATION = "bucket:PutEncryptionConfiguration"
    PUT_INTELLIGENT_TIERING_CONFIGURATION = "bucket:PutIntelligentTieringConfiguration"
    PUT_INVENTORY_CONFIGURATION = "bucket:PutInventoryConfiguration"
    PUT_LIFECYCLE_CONFIGURATION = "bucket:PutLifecycleConfiguration"
    PUT_METRICS_CONFIGURATION = "bucket:PutMetricsConfiguration"
    PUT_REPLICATION_CONFIGURATION = "bucket:PutReplicationConfiguration"
    TAG_RESOURCE = "bucket:TagResource"
    UNTAG_RESOURCE = "bucket:UntagResource"
    UPDATE_BUCKET_METADATA_ANNOTATION_TABLE_CONFIGURATION = "bucket:UpdateBucketMetadataAnnotationTableConfiguration"
    UPDATE_BUCKET_METADATA_INVENTORY_TABLE_CONFIGURATION = "bucket:UpdateBucketMetadataInventoryTableConfiguration"
    UPDATE_BUCKET_METADATA_JOURNAL_TABLE_CONFIGURATION = "bucket:UpdateBucketMetadataJournalTableConfiguration"
    ABORT_MULTIPART_UPLOAD = "object:AbortMultipartUpload"
    BYPASS_GOVERNANCE_RETENTION = "object:BypassGovernanceRetention"
    DELETE_OBJECT = "object:DeleteObject"
    DELETE_OBJECT_ANNOTATION = "object:DeleteObjectAnnotation"
    DELETE_OBJECT_TAGGING = "object:DeleteObjectTagging"
    DELETE_OBJECT_VERSION = "object:DeleteObjectVersion"
    DELETE_OBJECT_VERSION_ANNOTATION = "object:DeleteObjectVersionAnnotation"
    DELETE_OBJECT_VERSION_TAGGING = "object:DeleteObjectVersionTagging"
    GET_OBJECT = "object:GetObject"
    GET_OBJECT_ACL = "object:GetObjectAcl"
    GET_OBJECT_ANNOTATION = "object:GetObjectAnnotation"
    GET_OBJECT_ATTRIBUTES = "object:GetObjectAttributes"
    GET_OBJECT_LEGAL_HOLD = "object:GetObjectLegalHold"
    GET_OBJECT_RETENTION = "object:GetObjectRetention"
    GET_OBJECT_TAGGING = "object:GetObjectTagging"
    GET_OBJECT_TORRENT = "object:GetObjectTorrent"
    GET_OBJECT_VERSION = "object:GetObjectVersion"
    GET_OBJECT_VERSION_ACL = "object:GetObjectVersionAcl"
    GET_OBJECT_VERSION_ANNOTATION = "object:GetObjectVersionAnnotation"
    GET_OBJECT_VERSION_ANNOTATION_FOR_REPLICATION = "object:GetObjectVersionAnnotationForReplication"
    GET_OBJECT_VERSION_ATTRIBUTES = "object:GetObjectVersionAttributes"
    GET_OBJECT_VERSION_FOR_REPLICATION = "object:GetObjectVersionForReplication"
    GET_OBJECT_VERSION_TAGGING = "object:GetObjectVersionTagging"
    GET_OBJECT_VERSION_TORRENT = "object:GetObjectVersionTorrent"
    INITIATE_REPLICATION = "object:InitiateReplication"
    LIST_MULTIPART_UPLOAD_PARTS = "object:ListMultipartUploadParts"
    LIST_OBJECT_ANNOTATIONS = "object:ListObjectAnnotations"
    LIST_OBJECT_VERSION_ANNOTATIONS = "object:ListObjectVersionAnnotations"
    OBJECT_OWNER_OVERRIDE_TO_BUCKET_OWNER = "object:ObjectOwnerOverrideToBucketOwner"
    PUT_OBJECT = "object:PutObject"
    PUT_OBJECT_ACL = "object:PutObjectAcl"
    PUT_OBJECT_ANNOTATION = "object:PutObjectAnnotation"
    PUT_OBJECT_LEGAL_HOLD = "object:PutObjectLegalHold"
    PUT_OBJECT_RETENTION = "object:PutObjectRetention"
    PUT_OBJECT_TAGGING = "object:PutObjectTagging"
    PUT_OBJECT_VERSION_ACL = "object:PutObjectVersionAcl"
    PUT_OBJECT_VERSION_ANNOTATION = "object:PutObjectVersionAnnotation"
    PUT_OBJECT_VERSION_TAGGING = "object:PutObjectVersionTagging"
    REPLICATE_DELETE = "object:ReplicateDelete"
    REPLICATE_OBJECT = "object:ReplicateObject"
    REPLICATE_OBJECT_ANNOTATION = "object:ReplicateObjectAnnotation"
    REPLICATE_TAGS = "object:ReplicateTags"
    RESTORE_OBJECT = "object:RestoreObject"
    UPDATE_OBJECT_ENCRYPTION = "object:UpdateObjectEncryption"

    @property
    def label(self) -> str:
        """The name used in policies, such as s3:GetObject."""
        return _PREFIX + self.value.partition(":")[2]

    @property
    def targets_object(self) -> bool:
        """Whether the action's resource is an object, not a bucket."""
        return self.value.startswith("object:")

    @property
    def targets_cluster(self) -> bool:
        """Whether the action targets no existing bucket, so that no bucket policy applies."""
        return self.value.startswith("cluster:")


_BY_LABEL = {action.label.lower(): action for action in Action}


def is_other_service_action(text: str) -> bool:
    """Returns whether an action pattern belongs to another AWS service, such as KMS.

    S3 Control counts as another service, although its actions also start with `s3:`.
    """
    name = text.lower()
    return len(name) <= 128 and bool(_OTHER_SERVICE.fullmatch(name) or _S3_CONTROL.fullmatch(name))


def match_actions(text: str, *, on_cluster: bool = False) -> frozenset[Action]:
    """Returns the actions that match a case-insensitive wildcard pattern.

    Cluster actions match only with `on_cluster`. Raises InvalidArgument access.malformed_policy if nothing matches.
    """
    lower = text.lower()
    exact = _BY_LABEL.get(lower)
    if exact is not None and (on_cluster or not exact.targets_cluster):
        return frozenset({exact})
    pattern = Pattern(split_pattern(lower))
    matching = frozenset(
        action
        for label, action in _BY_LABEL.items()
        if (on_cluster or not action.targets_cluster) and pattern.matches(label)
    )
    if not matching:
        raise policy_error(PolicyRule.ACTION, "Policy has invalid action", action=text[:128])
    return matching
