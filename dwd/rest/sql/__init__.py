"""SQL for whoever has a token: in pages of JSON, or as a stream of JSON lines or of Arrow."""
