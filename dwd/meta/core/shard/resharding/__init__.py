"""What a shard does when it is split or merged (docs/design/splits.md)."""
