"""Features that plug into the storage system. Each has a folder, with a `feature.py` that declares it.

A feature's `api` package serves its admin API calls. Its `wiring` module builds its workers and jobs from a
`context.FeatureContext`. `dwd.node.features` lists the features of a node.
"""
