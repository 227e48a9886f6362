"""Formats a notification for each vendor, within its size limits and with its markup escaped."""
