"""What the daemon does for its gateway workers."""
