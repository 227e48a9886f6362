"""Features that plug into the storage system. Each has a folder, with a `feature.py` that declares it.

A call enters at a feature's `api`. Its `wiring` builds workers and jobs from a `context.FeatureContext`.
`dwd.node.features` lists the features of a node.
"""
