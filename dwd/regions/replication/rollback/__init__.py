"""Detects that this region's disks were rolled back, and catches the region up. See docs/regions.md."""
