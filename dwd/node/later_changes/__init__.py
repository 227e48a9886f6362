"""Finds, reports and exports the changes that only the replicas which this node has set aside contain."""
