"""The ClusterFile service."""
