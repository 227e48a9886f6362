"""Lists and resolves conflicts between concurrent writes in different regions.

Operators' requests enter at `inbox` and `resolution`. `worker` applies each bucket's strategy automatically.
"""
