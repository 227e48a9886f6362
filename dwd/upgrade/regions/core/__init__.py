"""The decisions of an upgrade of regions, without I/O."""
