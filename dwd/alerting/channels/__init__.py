"""Channels: where alerts and reports are sent to, and how each vendor wants them."""
