"""Implements the consistency level `strong`, in which a majority of regions decides each change of each key.

Client requests enter at `writer` and `reader`. Requests from other regions enter at `voter`. See
docs/regions.md#consistency-and-conflicts. The package uses these terms:

* A strong bucket is a bucket with this consistency level.
* A `Pact` is a strong bucket's config, and `era` is the number that identifies that config.
* A `Decree` is the value that Paxos chooses for a key.
* A draft is a stored write that Paxos has not yet accepted or rejected.
"""
