"""Detects that this region was rolled back to stale disks, and catches it up. See docs/design/regions.md."""
