"""Defines objectives, counts and error budgets, without I/O."""
