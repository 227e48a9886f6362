"""Lists what a tree of dwd offers to programs, one line for each thing (docs/upgrades.md#compatibility)."""
