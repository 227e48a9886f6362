"""Makes objects readable by DuckDB, through a file system that fetches every byte from the daemon.

Each `read(...)` call becomes a view over that file system.
"""
