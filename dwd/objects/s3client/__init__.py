"""The client for other S3 servers (AWS, MinIO, SeaweedFS, another dwd), used by imports, mirrors and backups.

The entry point is `bucket.HttpBucket`, which implements `ports.RemoteBucket`.
"""
