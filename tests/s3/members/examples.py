"""Valid parameters of operations. The examples of a document together hold every member that is kept."""

import json
from typing import Any

from tests.s3.members.model import FUTURE

TAGS = [{"Key": "a", "Value": "b"}, {"Key": "c", "Value": "d"}]
EVERYONE = "http://acs.amazonaws.com/groups/global/AllUsers"
_ON = {"Status": "Enabled"}
_SIZES = {"ObjectSizeGreaterThan": 5, "ObjectSizeLessThan": 50}
_FILTERS: list[dict[str, Any]] = [{"Prefix": "p"}, {"Tag": TAGS[0]}, {"And": {"Prefix": "p", "Tags": TAGS}}]
_NONCURRENT = {"NoncurrentDays": 40, "NewerNoncurrentVersions": 2}
_LIFECYCLE: list[dict[str, Any]] = [
    *({"Filter": one, "Expiration": {"Days": 9}} for one in (*_FILTERS, {"And": _SIZES})),
    *({"Filter": {name: size}, "Expiration": {"Date": FUTURE}} for name, size in _SIZES.items()),
    {"Prefix": "p", "Expiration": {"ExpiredObjectDeleteMarker": True}},
    {"Filter": {}, "Transitions": [{"Days": 40, "StorageClass": "GLACIER"}]},
    {"Filter": {}, "Transitions": [{"Date": FUTURE, "StorageClass": "GLACIER"}]},
    {"Filter": {}, "NoncurrentVersionTransitions": [{**_NONCURRENT, "StorageClass": "GLACIER"}]},
    {"Filter": {}, "NoncurrentVersionExpiration": _NONCURRENT},
    {"Filter": {}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 3}},
]
REPLICATION = {"ID": "r", "Priority": 7, **_ON, "Destination": {"Bucket": "arn:aws:s3:west::putbucketreplication"}}
_CORS = {
    "ID": "r",
    "AllowedMethods": ["PUT"],
    "AllowedOrigins": ["https://a.example"],
    "MaxAgeSeconds": 9,
    "AllowedHeaders": ["a"],
    "ExposeHeaders": ["b"],
}
_ENCRYPTION = {
    "ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "arn:aws:kms:r:1:key/named"},
    "BucketKeyEnabled": True,
    "BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]},
}
_LOGGING = {
    "TargetBucket": "putbucketlogging",
    "TargetPrefix": "p",
    "TargetObjectKeyFormat": {"PartitionedPrefix": {"PartitionDateSource": "DeliveryTime"}},
}
_EVENTS = {
    "Id": "r",
    "Events": ["s3:ObjectCreated:*"],
    "Filter": {"Key": {"FilterRules": [{"Name": "suffix", "Value": "s"}]}},
}
_ELSEWHERE = {"HostName": "a.example", "Protocol": "https"}
_ROUTES = [
    {"Condition": {"KeyPrefixEquals": "p"}, "Redirect": {**_ELSEWHERE, "ReplaceKeyPrefixWith": "q"}},
    {
        "Condition": {"HttpErrorCodeReturnedEquals": "404"},
        "Redirect": {"HttpRedirectCode": "302", "ReplaceKeyWith": "k"},
    },
]
_WEBSITES = [
    {"IndexDocument": {"Suffix": "i"}, "ErrorDocument": {"Key": "e"}, "RoutingRules": _ROUTES},
    {"RedirectAllRequestsTo": _ELSEWHERE},
]
_DENIAL = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::putbucketpolicy/*"}
_BLOCKS = ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")


def acl(owner: str = "alice", **grantee: str) -> dict[str, Any]:
    return {"AccessControlPolicy": {"Owner": {"ID": owner}, "Grants": [{"Grantee": grantee, "Permission": "READ"}]}}


_ACLS = [acl(Type="CanonicalUser", ID="bob"), acl(Type="Group", URI=EVERYONE)]
EXAMPLES: dict[str, list[dict[str, Any]]] = {
    "DeleteObjects": [{"Delete": {"Objects": [{"Key": "absent"}]}}],
    "GetObjectAttributes": [{"ObjectAttributes": ["ObjectParts"]}],
    "PutBucketAcl": _ACLS,
    "PutBucketCors": [{"CORSConfiguration": {"CORSRules": [_CORS]}}],
    "PutBucketWebsite": [{"WebsiteConfiguration": one} for one in _WEBSITES],
    "PutBucketEncryption": [{"ServerSideEncryptionConfiguration": {"Rules": [_ENCRYPTION]}}],
    "PutBucketLifecycleConfiguration": [
        {
            "LifecycleConfiguration": {"Rules": [{"ID": "r", **_ON, **rule}]},
            "TransitionDefaultMinimumObjectSize": "varies_by_storage_class",
        }
        for rule in _LIFECYCLE
    ],
    "PutBucketLogging": [{"BucketLoggingStatus": {"LoggingEnabled": _LOGGING}}],
    "PutBucketNotificationConfiguration": [
        {"NotificationConfiguration": {f"{kind}Configurations": [{f"{kind}Arn": "arn:dwd:webhook:::hook", **_EVENTS}]}}
        for kind in ("Topic", "Queue", "LambdaFunction")
    ],
    "PutBucketOwnershipControls": [{"OwnershipControls": {"Rules": [{"ObjectOwnership": "BucketOwnerPreferred"}]}}],
    "PutBucketPolicy": [{"Policy": json.dumps({"Version": "2012-10-17", "Statement": [_DENIAL]})}],
    "PutBucketReplication": [
        {"ReplicationConfiguration": {"Role": "role", "Rules": [{**REPLICATION, "Filter": one}]}} for one in _FILTERS
    ],
    "PutBucketTagging": [{"Tagging": {"TagSet": TAGS}}],
    "PutBucketVersioning": [{"VersioningConfiguration": _ON}],
    "PutObjectAcl": _ACLS,
    "PutObjectLegalHold": [{"LegalHold": {"Status": "ON"}}],
    "PutObjectLockConfiguration": [
        {"ObjectLockConfiguration": {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": retention}}}
        for retention in ({"Mode": "GOVERNANCE", "Days": 2}, {"Mode": "COMPLIANCE", "Years": 3})
    ],
    "PutObjectRetention": [{"Retention": {"Mode": "GOVERNANCE", "RetainUntilDate": FUTURE}}],
    "PutObjectTagging": [{"Tagging": {"TagSet": TAGS}}],
    "PutPublicAccessBlock": [{"PublicAccessBlockConfiguration": {name: True}} for name in _BLOCKS],
    "RestoreObject": [{"RestoreRequest": {"Days": 1}}],
}
