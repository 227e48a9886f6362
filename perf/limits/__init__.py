"""Reaches each limit of docs/limits.md on a real store."""
