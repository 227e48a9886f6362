"""The interfaces that clients use: S3, REST, the admin API over gRPC, and the web console.

A request enters at `s3.server`, at `rest.server`, or at a servicer in `admin.rpc`. This package never
imports the optional features of dwd. Each feature adds its own services and pages through `plugins`.
"""
