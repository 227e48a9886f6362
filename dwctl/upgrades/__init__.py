"""Helpers for `dwctl upgrade`, which find a node that supports upgrades, wait for rollbacks and format the output."""
