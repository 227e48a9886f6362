"""A shard's state for buckets that are replicated between regions. Commands call such a bucket "shared".

Writes enter through `local_writes`, or from other regions through `merge`. They go to `entries`, and leave by `feed`.
"""
