"""Defines the state of an upgrade and makes its decisions, without I/O."""
