"""Fetches vulnerability advisories from online sources: OSV, NVD and the Python package index."""
