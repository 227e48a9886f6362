"""Maps the actions in a MinIO policy statement to dwd's actions.

MinIO distinguishes fewer actions than AWS. In MinIO, an action on an object also covers the object's versions. The
right to read or write a bucket's policy also covers ACLs and those bucket settings that MinIO does not implement.

Source: authorizeRequest and the S3 handlers in minio/minio, and ActionSet.Match in minio/pkg.
"""

from collections.abc import Iterable, Mapping, Set
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Any


def _build_actions(verbs: str, nouns: str) -> frozenset[str]:
    return frozenset(f"s3:{verb}{noun}" for verb in verbs.split() for noun in nouns.split())


_LIKE_POLICY = """
    AccelerateConfiguration BucketAcl BucketLogging BucketOwnershipControls BucketPublicAccessBlock
    BucketRequestPayment BucketWebsite ObjectAcl ObjectVersionAcl
"""
_SETTINGS = """
    BucketCors BucketNotification BucketObjectLockConfiguration BucketPolicy BucketTagging BucketVersioning
    EncryptionConfiguration InventoryConfiguration LifecycleConfiguration ReplicationConfiguration
"""
DECIDED_BY = {
    **{f"s3:{verb}ObjectVersion": f"s3:{verb}Object" for verb in ("Get", "Delete")},
    **{f"s3:{verb}ObjectVersionTagging": f"s3:{verb}ObjectTagging" for verb in ("Get", "Put", "Delete")},
    **{action: f"s3:{verb}BucketPolicy" for verb in ("Get", "Put") for action in _build_actions(verb, _LIKE_POLICY)},
    "s3:DeleteBucketWebsite": "s3:PutBucketPolicy",
    "s3:ListBucketVersions": "s3:ListBucket",
}
"""Maps a dwd action to the action that MinIO checks for the same request."""
ON_OBJECT_ACLS = _build_actions("Get Put", "ObjectAcl ObjectVersionAcl")
ON_OBJECTS = (
    _build_actions("Get Put Delete", "Object ObjectTagging ObjectVersionTagging")
    | _build_actions("Get Put", "ObjectLegalHold ObjectRetention")
    | _build_actions("GetObject", "Attributes Version VersionAttributes VersionForReplication")
    | _build_actions("Replicate", "Delete Object Tags")
    | {"s3:AbortMultipartUpload", "s3:BypassGovernanceRetention", "s3:DeleteObjectVersion"}
    | {"s3:ListMultipartUploadParts", "s3:RestoreObject"}
)
ON_BUCKETS = (
    (_build_actions("Get Put", _SETTINGS + _LIKE_POLICY) - ON_OBJECT_ACLS)
    | _build_actions("Delete", "Bucket BucketPolicy BucketWebsite")
    | _build_actions("List", "AllMyBuckets Bucket BucketMultipartUploads BucketVersions")
    | {"s3:CreateBucket", "s3:GetBucketLocation", "s3:GetBucketPolicyStatus"}
)
ACTIONS = ON_BUCKETS | ON_OBJECTS | ON_OBJECT_ACLS
LISTEN = "s3:ListenBucketNotification"
"""It is not in ACTIONS, because a migration may write its policies to a release that lacks it."""
KNOWN_TO_MINIO = (
    (ACTIONS - _build_actions("Get Put Delete", _LIKE_POLICY))
    | {LISTEN, "s3:DeleteBucketCors", "s3:ForceDeleteBucket", "s3:HeadBucket", "s3:ListenNotification"}
    | {"s3:PutObjectFanOut", "s3:ResetBucketReplicationState"}
)
"""The S3 actions that a MinIO policy can name."""


def expand_actions(patterns: Iterable[str]) -> frozenset[str]:
    return frozenset[str]().union(*map(_expand_pattern, patterns))


@lru_cache(maxsize=1_024)
def _expand_pattern(pattern: str) -> frozenset[str]:
    return frozenset(action for action in ACTIONS if fnmatchcase(action, pattern))


def covers_listening(statement: Mapping[str, Any]) -> bool:
    is_named, is_excepted = (
        any(fnmatchcase(LISTEN, pattern) for pattern in patterns)
        for patterns in (statement.get("Action", ["s3:*"]), statement.get("NotAction", []))
    )
    return is_named and not is_excepted


def match_actions(statement: Mapping[str, Any]) -> frozenset[str]:
    """Returns the actions that a statement covers in MinIO, where GetObjectVersion implies GetObject."""
    named, excepted = (
        expand_actions([*patterns, "s3:GetObject"] if "s3:GetObjectVersion" in patterns else patterns)
        for patterns in (statement.get("Action", ["s3:*"]), statement.get("NotAction", []))
    )
    return named - excepted


def translate_actions(statement: Mapping[str, Any]) -> frozenset[str]:
    """Returns the actions that the statement needs in dwd to have the same effect as in MinIO.

    For a Deny statement, the result also includes listed actions that have no effect in MinIO, so dwd may deny more.
    """
    named = match_actions(statement)
    decided = frozenset(action for action in ACTIONS if DECIDED_BY.get(action, action) in named)
    if statement["Effect"] != "Allow":
        kept = named if "Action" in statement else named & {"s3:DeleteObjectVersion", "s3:ListBucketVersions"}
        deletes_cors = any(fnmatchcase("s3:DeleteBucketCors", pattern) for pattern in statement.get("Action", ()))
        return decided | (kept - ON_OBJECT_ACLS) | ({"s3:PutBucketCors"} if deletes_cors else set())
    if "s3:GetObjectVersion" not in named:
        decided -= {"s3:GetObjectVersionAttributes"}
    return decided | (named & {"s3:ListBucketVersions"})


def build_action_element(actions: Set[str], statement: Mapping[str, Any]) -> dict[str, list[str]]:
    """Builds an Action or NotAction element that covers exactly `actions`.

    The statement's wildcard patterns are kept if they match nothing outside `actions`.
    """
    patterns = statement.get("Action", ["s3:*"])
    can_invert = "Principal" not in statement  # `mc anonymous` loses the NotAction of a bucket policy
    if can_invert and expand_actions(patterns) == ACTIONS and 0 < len(ACTIONS - actions) < len(actions):
        return {"NotAction": sorted(ACTIONS - actions)}
    fitting = [pattern for pattern in patterns if frozenset() < expand_actions([pattern]) <= actions]
    return {"Action": sorted({*fitting, *(actions - expand_actions(fitting))})}
