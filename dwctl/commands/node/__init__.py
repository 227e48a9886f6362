"""Commands for nodes, their configuration and their workers."""
