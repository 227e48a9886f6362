"""Notices that this region runs on old disks, and catches it up. docs/design/regions.md gives the reasons."""
