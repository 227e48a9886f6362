"""dwctl shard: the ranges of keys, their load, and splitting, merging and moving them."""
