"""The contract between the node and its features. Start at `feature.Feature`."""
