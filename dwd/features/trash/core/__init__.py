"""Decides how much the trash must give up, and when a bucket counts as emptied."""
