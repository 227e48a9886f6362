"""Who owns the objects of a bucket, and whether access control lists mean anything in it.

Source: AWS "Controlling ownership of objects and disabling ACLs for your bucket".
"""

from enum import Enum


class Ownership(Enum):
    """As S3 names it."""

    ENFORCED = "BucketOwnerEnforced"
    """Everything belongs to the bucket's owner; there are no lists."""
    PREFERRED = "BucketOwnerPreferred"
    """Who writes an object owns it, unless it is written with the list bucket-owner-full-control."""
    WRITER = "ObjectWriter"
    """Who writes an object owns it."""
