"""The history of metrics: each node keeps its own series, and a query is answered from those of all nodes."""
