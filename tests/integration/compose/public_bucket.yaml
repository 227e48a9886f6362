# No health check: the script waits by itself, and creates a public bucket afresh.
services:
  minio:
    image: minio/minio
    command: [server, /data]
    environment:
      MINIO_ROOT_USER: root
      MINIO_ROOT_PASSWORD: root-secret
      MINIO_DOMAIN: minio,s3.test
    volumes: ["data:/data"]
  setup:
    image: minio/mc
    depends_on: { minio: { condition: service_started } }
    entrypoint:
      - bash
      - -c
      - |
        until mc alias set s http://minio:9000 root root-secret; do sleep 1; done
        mc rb --force s/app
        mc mb s/app
        mc anonymous set public s/app
        echo hello | mc pipe s/app/seed
        curl -sf -H 'Host: app.minio:9000' http://minio:9000/seed
        curl -sf -H 'Host: app.s3.test' http://minio:9000/seed
volumes: { data: {} }
x-keys: ["root:root-secret"]
