"""Builds the requests to channels and interprets their responses, without I/O."""
