"""The ClusterSettings service, which lists, explains, changes and rolls back cluster-wide settings."""
