"""The shards (groups 1 and up). Each stores the objects, blocks and uploads of one range of (bucket, key)."""
