"""Defines alert rules, conditions and label matchers, without I/O."""
