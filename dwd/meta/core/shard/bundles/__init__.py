"""Bundles: blocks that hold the bytes of several small objects, their members (ADR 0067)."""
