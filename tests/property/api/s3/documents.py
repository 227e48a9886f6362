"""Documents that clients send: a good one of each kind, what reads it, and what writes it again."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from dwd.api.s3.core import (
    access_lines,
    bucket_access,
    cors,
    encryption,
    lifecycle,
    notifications,
    object_lock,
    versions,
)
from dwd.api.s3.core.access_lists import read_acl_document
from dwd.api.s3.core.batch_delete import parse_delete_batch
from dwd.api.s3.core.storage_classes import parse_restore_days
from dwd.api.s3.core.tagging import BUCKET_TAGS_MAX, read_tags, tags_document
from dwd.api.s3.core.uploads import read_completion
from dwd.base.work import run_to_completion
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import BucketRules, Request, decide_access
from dwd.objects.access.document import read_policy
from dwd.objects.access.facts import RequestFacts, build_condition_context
from dwd.objects.access.principals import Principal
from dwd.objects.access.public import is_public_policy
from dwd.objects.core.lifecycle_actions import VersionFacts, find_expiration
from dwd.objects.core.lifecycle_rules import Rules
from dwd.objects.encryption import NOT_ENCRYPTED


@dataclass(frozen=True, slots=True, kw_only=True)
class Document:
    """`resource` is the sub-resource whose body it is; `write` the inverse of `read`, where there is one; `use` makes
    the headers that later answers have because of it.
    """

    resource: str
    example: bytes
    read: Callable[[bytes], Any]
    write: Callable[[Any], bytes] | None = None
    use: Callable[[Any], Mapping[str, str] | None] = lambda _: None
    of_object: bool = False


def _write_lifecycle(rules: Any) -> bytes:
    return run_to_completion(lifecycle.lifecycle_document(Rules(rules=rules)))


def _expire(rules: Any) -> dict[str, str]:
    version = VersionFacts(key="logs/a", size=9, written_ms=1_700_000_000_000, tags={"class": "low"})
    return lifecycle.expiry_headers(find_expiration(Rules(rules=rules), version))


def _share(rules: Any) -> dict[str, str] | None:
    return cors.build_cors_headers(rules, "GET", {"origin": "https://page.example"})


def _judge(policy: Any) -> None:
    facts = RequestFacts(address="10.0.0.1", query={"prefix": "a", "max-keys": "3"}, unix_ms=1_700_000_000_000)
    rules = BucketRules(owner="alice", policy=policy, policy_is_public=is_public_policy(policy))
    for user, action, key in (("bob", Action.GET_OBJECT, "bob/k"), ("bob", Action.LIST_BUCKET, None), ("", *_PUT)):
        principal = Principal(user=user)
        context = build_condition_context(facts, principal, "alice")
        decide_access(Request(action=action, principal=principal, context=context, bucket="bkt", key=key), rules)


_PUT = (Action.PUT_OBJECT, "k")
_RULES = b"""<LifecycleConfiguration><Rule><ID>r1</ID><Status>Enabled</Status><Filter><And><Prefix>logs/</Prefix>
<Tag><Key>class</Key><Value>low</Value></Tag><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan>
<ObjectSizeLessThan>99</ObjectSizeLessThan></And></Filter><Expiration><Days>400</Days></Expiration>
<Transition><Days>9</Days><StorageClass>GLACIER</StorageClass></Transition>
<NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays><NewerNoncurrentVersions>2</NewerNoncurrentVersions>
</NoncurrentVersionExpiration></Rule><Rule><Status>Disabled</Status><Filter/><Expiration>
<Date>2030-01-01T00:00:00Z</Date></Expiration><AbortIncompleteMultipartUpload>
<DaysAfterInitiation>3</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>"""
_CORS = b"""<CORSConfiguration><CORSRule><ID>c</ID><AllowedOrigin>https://*.example</AllowedOrigin>
<AllowedMethod>GET</AllowedMethod><AllowedMethod>PUT</AllowedMethod><AllowedHeader>*</AllowedHeader>
<ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>300</MaxAgeSeconds></CORSRule></CORSConfiguration>"""
_ACL = b"""<AccessControlPolicy><Owner><ID>alice</ID></Owner><AccessControlList><Grant><Grantee><ID>bob</ID></Grantee>
<Permission>READ</Permission></Grant><Grant><Grantee><URI>http://acs.amazonaws.com/groups/global/AllUsers</URI>
</Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>"""
_NOTIFICATION = b"""<NotificationConfiguration><QueueConfiguration><Id>q</Id><Queue>arn:dwd:webhook:::hook/path</Queue>
<Event>s3:ObjectCreated:*</Event><Filter><S3Key><FilterRule><Name>prefix</Name><Value>in/</Value></FilterRule></S3Key>
</Filter></QueueConfiguration></NotificationConfiguration>"""
_POLICY = b"""{"Version": "2012-10-17", "Statement": [{"Sid": "a", "Effect": "Allow", "Principal": {"AWS": "bob"},
"Action": ["s3:GetObject", "s3:List*"], "Resource": ["arn:aws:s3:::bkt", "arn:aws:s3:::bkt/${aws:username}/*"],
"Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}, "NumericLessThan": {"s3:max-keys": "10"},
"DateLessThan": {"aws:CurrentTime": "2030-01-01T00:00:00Z"}, "StringLike": {"s3:prefix": ["a*", ""]}}}]}"""
_BATCH = b"""<Delete><Quiet>true</Quiet><Object><Key>k</Key><VersionId>null</VersionId><ETag>"e"</ETag></Object>
<Object><Key>other</Key><Size>3</Size><LastModifiedTime>Wed, 28 Oct 2009 22:32:00 GMT</LastModifiedTime></Object>
</Delete>"""
_PARTS = b"""<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>"900150983cd24fb0d6963f7d28e17f72"</ETag>
<ChecksumCRC32>AAAAAA==</ChecksumCRC32></Part></CompleteMultipartUpload>"""
_LOCK = b"""<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>
<Mode>GOVERNANCE</Mode><Days>3</Days></DefaultRetention></Rule></ObjectLockConfiguration>"""
_LOGGING = b"""<BucketLoggingStatus><LoggingEnabled><TargetBucket>bkt</TargetBucket><TargetPrefix>l/</TargetPrefix>
</LoggingEnabled></BucketLoggingStatus>"""
_ENCRYPTION = b"""<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>
<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>alias/payroll</KMSMasterKeyID>
</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"""
_BLOCK = b"""<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls>
<IgnorePublicAcls>false</IgnorePublicAcls></PublicAccessBlockConfiguration>"""
_OWNERSHIP = b"<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>"
_RETENTION = b"<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2030-01-01T00:00:00Z</RetainUntilDate></Retention>"
_TAGS = b"<Tagging><TagSet><Tag><Key>class</Key><Value>low</Value></Tag></TagSet></Tagging>"

DOCUMENTS = (
    Document(resource="lifecycle", example=_RULES, read=lifecycle.read_lifecycle, write=_write_lifecycle, use=_expire),
    Document(resource="cors", example=_CORS, read=cors.read_rules, write=cors.rules_document, use=_share),
    Document(resource="acl", example=_ACL, read=read_acl_document, of_object=True),
    Document(
        resource="notification",
        example=_NOTIFICATION,
        read=notifications.read_rules,
        write=notifications.rules_document,
    ),
    Document(resource="policy", example=_POLICY, read=partial(read_policy, bucket="bkt"), use=_judge),
    Document(resource="delete", example=_BATCH, read=parse_delete_batch),
    Document(resource="uploadId", example=_PARTS, read=read_completion, of_object=True),
    Document(
        resource="object-lock", example=_LOCK, read=object_lock.read_rule, write=object_lock.render_lock_configuration
    ),
    Document(
        resource="logging",
        example=_LOGGING,
        read=access_lines.parse_logging_status,
        write=access_lines.render_logging_status,
    ),
    Document(
        resource="encryption",
        example=_ENCRYPTION,
        read=encryption.read_bucket_encryption,
        write=lambda rule: encryption.bucket_encryption_document(rule[0] or NOT_ENCRYPTED, rule[1]),
    ),
    Document(
        resource="publicAccessBlock",
        example=_BLOCK,
        read=bucket_access.read_public_access_block,
        write=bucket_access.public_access_block_document,
    ),
    Document(
        resource="ownershipControls",
        example=_OWNERSHIP,
        read=bucket_access.read_ownership,
        write=bucket_access.ownership_document,
    ),
    Document(
        resource="retention",
        example=_RETENTION,
        read=object_lock.read_retention,
        write=object_lock.retention_document,
        of_object=True,
    ),
    Document(
        resource="legal-hold",
        example=b"<LegalHold><Status>ON</Status></LegalHold>",
        read=object_lock.read_hold,
        of_object=True,
    ),
    Document(
        resource="tagging",
        example=_TAGS,
        read=partial(read_tags, tags_max=BUCKET_TAGS_MAX),
        write=tags_document,
        of_object=True,
    ),
    Document(
        resource="versioning",
        example=b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
        read=versions.read_versioning,
        write=versions.versioning_document,
    ),
    Document(
        resource="restore",
        example=b"<RestoreRequest><Days>1</Days></RestoreRequest>",
        read=parse_restore_days,
        of_object=True,
    ),
)
