"""Reports of the monitor as messages between nodes."""
