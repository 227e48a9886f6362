"""Upgrades of a cluster: one release at a time, without a pause, with a way back until it is finalised."""
