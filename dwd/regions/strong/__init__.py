"""The consistency level `strong`: a majority of regions decides each change of each key (docs/design/consistency.md).

Client requests enter at `writer` and `reader`, and those of other regions at `voter`. A `Pact` is the config of one
strong bucket. Its `era` is its epoch. A `Decree` is a Paxos value, and a draft is a write that awaits its vote.
"""
