"""Guards the data directory: whose it is, which version it has, and whether it is an older copy."""
