"""Starts, calls and supervises the daemon's child processes: gateway workers and device processes."""
