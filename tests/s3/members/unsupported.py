"""Probes of the members that are refused, and of those that have nothing to act on."""

from typing import Any

from tests.s3.members.examples import REPLICATION
from tests.s3.members.model import (
    FUTURE,
    IGNORED,
    REFUSED,
    Probes,
    input_of,
    with_sample,
)
from tests.s3.members.trial import WRITES, Trial

PROBES = Probes()
REASONS = {
    "RequestPayer": "No bucket is Requester Pays, and AWS ignores it for other buckets.",
    "MFA": "No bucket has MFA delete, so no request needs a code.",
    "Token": "Object lock needs no token, here or at AWS.",
    "AnnotationDirective": "No object has annotations, so both values give the same copy.",
    "ConfirmRemoveSelfBucketAccess": "The owner can always replace the policy, as the root user of AWS can.",
    "SkipDestinationValidation": "No test event is sent that could be skipped.",
    r"AccessControlPolicy\.(Owner|Grants\.Grantee)\.DisplayName": "The ID names the user, as at AWS.",
    r"RestoreRequest\.(Tier|GlacierJobParameters\.Tier|Description)": "Archives are readable at once, without a job.",
    r"ReplicationConfiguration\.Role": "Clients must send it, but replication needs no role.",
}


def _sample(t: Trial) -> Any:
    return with_sample(input_of(t.operation), t.valid, t.path)


@PROBES.of(".*", "|".join(REASONS))
def ignored(t: Trial) -> str:
    _ = t.valid
    if t.operation == "GetObjectRetention":
        t.put(ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=FUTURE)
    t.send(**_sample(t))
    return IGNORED


@PROBES.of(WRITES, "WriteOffsetBytes|ObjectLockEventHold.*")
@PROBES.of("AbortMultipartUpload", "IfMatchInitiatedTime")
@PROBES.of("CreateBucket", "BucketNamespace")
@PROBES.of("PutBucketLogging", ".*TargetGrants.*")
@PROBES.of("PutBucketNotificationConfiguration", ".*EventBridgeConfiguration")
@PROBES.of("PutBucketReplication", r".*\.(SourceSelectionCriteria\.|Destination\.(?!Bucket)).*")
@PROBES.of("PutBucketReplication", r".*\.Filter\.(And\.)?Not\..*")
@PROBES.of("PutBucketVersioning", ".*MFADelete")
@PROBES.of("PutObjectLockConfiguration|PutObjectRetention", ".*EventHold.*")
@PROBES.of("RestoreObject", r"RestoreRequest\.(Type|SelectParameters.*|OutputLocation.*)")
def not_implemented(t: Trial) -> str:
    assert t.code(**_sample(t)) == "NotImplemented"
    return REFUSED


@PROBES.of("CreateBucket", r"CreateBucketConfiguration\.(Location|Bucket)\..*")
def directory_bucket(t: Trial) -> str:
    assert t.code(_sample(t)[t.path[0]] | {"LocationConstraint": "us-east-1"}) == "MalformedXML"
    return REFUSED


@PROBES.of("PutBucketReplication", r".*\.(DeleteMarker|ExistingObject)Replication\.Status")
def disabled_replication(t: Trial) -> str:
    assert t.code({"Role": "", "Rules": [{**REPLICATION, t.path[2]: {"Status": "Disabled"}}]}) == "NotImplemented"
    return REFUSED
