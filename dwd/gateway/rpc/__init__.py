"""The parts of the gateway that speak gRPC."""
