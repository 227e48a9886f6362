"""Quotas as operators set them."""

from __future__ import annotations
