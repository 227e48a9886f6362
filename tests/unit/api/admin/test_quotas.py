"""Quotas as operators set them."""
