"""The commands, queries and database changes that split and merge shards (docs/architecture.md#shards)."""
