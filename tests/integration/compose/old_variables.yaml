# The former names of the key, the program in the command, and a directory that the engine creates for root.
services:
  minio:
    image: minio/minio
    command: minio server /minio_data --console-address ":9001"
    environment: { MINIO_ACCESS_KEY: minioadmin, MINIO_SECRET_KEY: minioadmin }
    volumes: ["./volumes/minio:/minio_data"]
    healthcheck: { test: [CMD, curl, -f, "http://localhost:9000/minio/health/live"] }
  setup:
    image: minio/mc
    depends_on: { minio: { condition: service_healthy } }
    entrypoint:
      - bash
      - -c
      - |
        mc alias set s http://minio:9000 minioadmin minioadmin
        mc mb s/app
        echo hello | mc pipe s/app/seed
x-needs-root: true
x-keys: ["minioadmin:minioadmin", "minioadmin:wrong-secret"]
