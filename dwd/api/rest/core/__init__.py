"""The REST API's logic without I/O: routing, limits, problem documents and the OpenAPI description."""
