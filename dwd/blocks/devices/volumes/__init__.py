"""Stores one device's fragments in append-only files (volumes), with an index that can be rebuilt from them."""
