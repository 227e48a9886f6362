"""The rules of an exchange, without I/O: send order, queues, flow control and failure."""
