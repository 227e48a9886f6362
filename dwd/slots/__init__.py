"""Releases side by side on one machine, and the supervisor that runs the active one."""
