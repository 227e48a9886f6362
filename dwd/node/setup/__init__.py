"""Makes a machine a node: checks its settings, and creates or joins a cluster."""
