"""Alerts all regions to destructive operations, and can make them wait for a second operator or a delay."""
