"""Reads and writes backup repositories. It needs no cluster. Start with `repository`, `writer` and `reader`."""
