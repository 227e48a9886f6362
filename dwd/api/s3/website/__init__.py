"""Static websites: their configuration, and the requests to their own domain."""
