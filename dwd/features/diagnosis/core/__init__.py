"""Turns facts about a deployment into findings, without I/O."""
