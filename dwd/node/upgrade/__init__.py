"""Upgrades this node: activates installed releases (slots), and tests them on its data."""
