"""The ClusterSettings service."""
