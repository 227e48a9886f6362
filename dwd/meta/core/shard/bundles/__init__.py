"""Bundles: blocks that several small objects share. Those objects are called the bundle's members (ADR 0067)."""
