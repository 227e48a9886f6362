"""The SQL endpoints for token holders. Results are JSON pages, or a stream of JSON lines or Arrow."""
