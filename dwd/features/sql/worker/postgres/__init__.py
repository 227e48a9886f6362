"""What a worker does for clients of PostgreSQL: their dialect, their catalogue, and their form of rows."""
