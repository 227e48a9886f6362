"""The commands, queries and database changes that split and merge shards (docs/design/shards.md)."""
