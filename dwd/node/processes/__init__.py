"""What gateway workers and device processes share: how the daemon starts, calls and supervises them."""
