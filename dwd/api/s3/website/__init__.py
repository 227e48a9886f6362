"""Serves buckets as static websites under a separate domain, and stores their website configurations."""
