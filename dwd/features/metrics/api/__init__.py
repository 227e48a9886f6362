"""The Metrics service, which queries the stored metrics of all nodes."""
