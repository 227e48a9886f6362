"""Commands for nodes, their configuration and their background workers."""
