"""dwctl shard: shows key ranges and their load, and splits, merges and moves them."""
