"""Object logic without I/O: chunking, compression, encryption, headers, checksums and bucket rules."""
