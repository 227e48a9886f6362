"""Notices that this region runs on old disks, and catches it up. docs/design/old-disks.md gives the reasons."""
