"""The control group (group 0). It stores the topology, layouts, buckets, users, keys, settings and shard map."""
