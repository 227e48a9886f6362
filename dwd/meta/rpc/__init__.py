"""Carries proposals and queries between nodes, over one stream per peer."""
