"""Implements the kinds of alert conditions. Each declares its metric queries, and evaluates their results."""
