"""Demos on real daemons, which check what they show."""
