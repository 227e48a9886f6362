"""The state machine's part in splitting and merging shards (docs/design/shards.md)."""
