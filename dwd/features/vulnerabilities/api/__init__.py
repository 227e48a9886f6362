"""Implements the admin API that collects each node's software components and vulnerability scan results."""
