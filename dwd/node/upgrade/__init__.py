"""Upgrades this node: activates installed releases (slots), tests them on its data, and runs offline migrations."""
