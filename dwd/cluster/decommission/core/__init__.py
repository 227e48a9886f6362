"""Predicts the effects of removing or replacing a node. This package does no I/O."""
