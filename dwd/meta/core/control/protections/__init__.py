"""Stores protections: data class labels, retention periods, legal holds and enabled compliance frameworks.

They are stored by bucket name, so they outlive the bucket.

Invariant: a protection can be ended only by a change whose author knew of it. Deleting or restoring a bucket cannot end
it, nor can a concurrent change in another region. Every region records an event in the transaction that ends a
protection.
"""
