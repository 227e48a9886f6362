"""dwctl alert: what is wrong, who is told of it, and what keeps quiet."""
