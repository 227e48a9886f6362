"""A shard's state for buckets that are replicated between regions. Commands call such a bucket "shared".

Each object version has a replication entry, a CRDT register that `entries` stores. `local_writes` updates the entries
for this region's writes, and `merge` for the writes of other regions. `feed` tracks which entries each other region has
received.
"""
