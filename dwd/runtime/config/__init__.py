"""Defines the sections of dwd.toml and a node's file paths, which several packages use.

`dwd.node.config` loads dwd.toml.
"""
