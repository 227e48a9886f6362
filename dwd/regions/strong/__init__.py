"""Implements the consistency level `strong`, in which a majority of regions decides each change of each key.

Client requests enter at `writer` and `reader`. Requests from other regions enter at `voter`. A bucket with this level
is called a strong bucket, and a `Pact` is its config. The field `era` is that config's epoch. A `Decree` is a Paxos
value, and a draft is a write that awaits its vote. See docs/design/consistency.md.
"""
