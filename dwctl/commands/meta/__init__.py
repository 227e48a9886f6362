"""Commands for durable jobs, which are long-running cluster operations such as draining a node."""
