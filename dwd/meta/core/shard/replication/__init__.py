"""A shard's state for buckets that are replicated between regions. Commands call such a bucket "shared".

`local_writes` records this region's writes, and `merge` applies those of other regions. Both store one replication
entry per version through `entries`. `feed` tracks which entries each other region has received.
"""
