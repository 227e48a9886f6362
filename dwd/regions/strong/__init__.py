"""The consistency level `strong`: a majority of regions decides each change of each key (docs/design/consistency.md).

Client requests enter at `writer` and `reader`, and those of other regions at `voter`. A `Pact` is the config of one
strong bucket. A `Decree` is a value that Paxos votes on.
"""
