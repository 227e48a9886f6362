"""Commands for buckets, objects, users and access."""
