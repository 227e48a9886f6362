apiVersion: v2
name: dwd
description: "A distributed storage cluster that its operators can explain: S3 objects on Raft and erasure coding"
type: application
version: 1.2.0
appVersion: 1.2.0
kubeVersion: ">=1.30.0-0"
keywords: [s3, storage, raft, erasure-coding]
