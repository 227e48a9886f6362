"""The logic of a multiplexed request stream, without I/O: send order, queues, flow control and failure handling."""
