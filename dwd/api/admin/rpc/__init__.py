"""The gRPC servicers of the admin API."""
