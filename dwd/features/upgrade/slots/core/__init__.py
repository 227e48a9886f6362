"""Verifies release manifests, and decides when a node falls back to the previous release, without I/O."""
