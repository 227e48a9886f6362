"""Builds compliance reports and collects their evidence from all parts of a node."""
