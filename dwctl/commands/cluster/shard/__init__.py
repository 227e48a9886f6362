"""dwctl shard: shows, splits, merges and moves shards, each of which holds the metadata of one range of object keys."""
