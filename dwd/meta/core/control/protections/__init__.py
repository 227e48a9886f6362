"""Stores the protections of buckets: data class labels, retention periods, legal holds and compliance frameworks.

Protections are stored by bucket name, so they outlive the bucket.

Invariant: a protection ends only through a change whose sender had seen that protection. So deleting or restoring a
bucket ends no protection, and neither does a concurrent change in another region. Every region records an event in the
transaction that ends a protection.
"""
