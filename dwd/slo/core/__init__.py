"""Objectives, counts and budgets as values."""
