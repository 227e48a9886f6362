"""Maps S3 storage classes to redundancy policies, on a cluster whose disks are all alike.

All S3 class names are accepted, and every class can be read immediately. The class only affects redundancy:
* STANDARD uses the bucket's policy.
* REDUCED_REDUNDANCY is stored like data of low criticality.
* All other classes survive as many losses as the bucket's policy promises, with the profile that uses the least space.

An operator may assign a specific profile to any class except STANDARD.
Source: AWS PutObject (x-amz-storage-class).
"""

from dataclasses import replace

from dwd.base.errors import InvalidArgument
from dwd.base.policy import AUTO, Criticality, Policy

STANDARD = "STANDARD"
REDUCED = "REDUCED_REDUNDANCY"
STORAGE_CLASSES = (
    STANDARD,
    REDUCED,
    "STANDARD_IA",
    "ONEZONE_IA",
    "INTELLIGENT_TIERING",
    "GLACIER_IR",
    "GLACIER",
    "DEEP_ARCHIVE",
    "OUTPOSTS",
    "SNOW",
    "EXPRESS_ONEZONE",
)


def class_policy(storage_class: str, bucket: Policy, profile: str) -> Policy:
    """Returns the policy for an object of this class, given its bucket's policy.

    An empty class means STANDARD. `profile` is the operator's override for the class, or empty.
    """
    if storage_class in {"", STANDARD}:
        return bucket
    if profile:
        return replace(bucket, profile=profile)
    if storage_class == REDUCED:
        return replace(bucket, profile=AUTO, criticality=Criticality.LOW)
    return replace(bucket, thrifty=True)


def check_class(storage_class: str) -> str:
    """Validates and returns a class name. Raises InvalidArgument objects.invalid_storage_class."""
    if storage_class not in STORAGE_CLASSES:
        raise InvalidArgument(
            "objects.invalid_storage_class",
            "The storage class you specified is not valid",
            hint=f"use one of {', '.join(STORAGE_CLASSES)}",
        )
    return storage_class
