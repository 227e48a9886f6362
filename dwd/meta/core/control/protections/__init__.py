"""Labels, retentions, legal holds and frameworks belong to a name, and not to the bucket that has the name now.

Invariant: a protection ends only by a change that has seen it. Deleting a bucket, restoring one, and a concurrent
change in another region end none. Each end is an event in every region, written in the transaction that ends it.
"""
