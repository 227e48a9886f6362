"""The request middleware that all APIs of a node share: checks before the work, and observers after it.

An API describes each request as a `request.Request` and passes it through `chain.Middleware`.
"""
