"""Implements the runbook language and its interpreter, without I/O."""
