"""Makes a shard a Paxos acceptor for the keys of strong buckets, which are linearizable across regions.

`dwd.regions.strong` is the proposer.
"""
