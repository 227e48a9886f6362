"""dwctl sql: runs queries, and shows those of everybody."""
