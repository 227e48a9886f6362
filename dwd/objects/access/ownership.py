"""Defines object ownership, which decides who owns a bucket's objects and whether ACLs apply.

Source: AWS "Controlling ownership of objects and disabling ACLs for your bucket".
"""

from enum import Enum


class Ownership(Enum):
    """The values of S3's ObjectOwnership setting."""

    ENFORCED = "BucketOwnerEnforced"
    """The bucket's owner owns every object, and ACLs are disabled."""
    PREFERRED = "BucketOwnerPreferred"
    """The writer owns an object, unless it is written with the bucket-owner-full-control ACL."""
    WRITER = "ObjectWriter"
    """The writer owns an object."""
