"""Undoes the changes to a bucket since a time, from its versions or from a backup."""
