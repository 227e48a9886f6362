apiVersion: v2
name: dwd
description: "S3-compatible distributed object storage, built on Raft and erasure coding"
type: application
version: 2.0.0
appVersion: 2.0.0
kubeVersion: ">=1.30.0-0"
keywords: [s3, storage, raft, erasure-coding]
