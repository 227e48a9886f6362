"""Stores protections (labels, retentions, legal holds and frameworks) by bucket name, so they outlive the bucket.

Invariant: only a change that has seen a protection can end it. Deleting or restoring a bucket cannot, nor can a
concurrent change in another region. Every region records an event in the transaction that ends a protection.
"""
