"""Stores counters for service level objectives (SLOs): how many events each SLO covered, and how many were bad."""
