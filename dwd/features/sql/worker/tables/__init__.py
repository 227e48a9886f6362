"""Binds the system tables that a query references, and pushes its columns and filters down to their scans."""
