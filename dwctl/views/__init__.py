"""Renders the status reports that several commands share."""
