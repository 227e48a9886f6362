"""What the monitor counts and decides. Times are Unix milliseconds that the caller passes in."""
