"""Implements bucket notifications, which send object events to webhooks. The entry point is the `worker` module."""
