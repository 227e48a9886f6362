"""The reports of nodes about their shards, on the wire."""
