"""Decides which requests the trail is told of, and makes acts of them."""
