"""Bucket notifications: sends object events to webhooks. Work starts in `worker`."""
