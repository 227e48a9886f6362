# A shell creates the buckets as directories, and then starts the server.
services:
  minio:
    image: minio/minio
    entrypoint: sh
    command: -c 'mkdir -p /data/app /data/media && exec minio server --address ":9000" --console-address ":9001" /data'
    environment:
      MINIO_ROOT_USER: root
      MINIO_ROOT_PASSWORD: root-secret
      MINIO_PROMETHEUS_AUTH_TYPE: public
    volumes: ["data:/data"]
    healthcheck: { test: [CMD, mc, ready, local] }
  setup:
    image: minio/mc
    depends_on: { minio: { condition: service_healthy } }
    entrypoint:
      - bash
      - -c
      - |
        mc alias set s http://minio:9000 root root-secret
        mc ls s/media
        mc ls s/missing
        echo hello | mc pipe s/app/seed
volumes: { data: {} }
x-keys: ["root:root-secret"]
