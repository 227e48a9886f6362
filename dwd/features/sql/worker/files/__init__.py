"""Files as DuckDB sees them: a file system that asks the daemon for every byte, and a view for each `read(...)`."""
