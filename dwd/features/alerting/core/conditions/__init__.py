"""Implements the kinds of conditions. Each declares its queries, and evaluates their results."""
