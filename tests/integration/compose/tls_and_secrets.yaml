# Certificates in their default place, and the password in a file.
services:
  minio:
    image: minio/minio
    command: server /data --console-address :9001
    environment: { MINIO_ROOT_USER: root, MINIO_ROOT_PASSWORD_FILE: password }
    volumes: ["data:/data", "./certs:/root/.minio/certs", "./password:/run/secrets/password"]
    healthcheck: { test: "curl -kf https://localhost:9000/minio/health/live" }
  setup:
    image: minio/mc
    depends_on: { minio: { condition: service_healthy } }
    entrypoint:
      - bash
      - -c
      - |
        export MC_INSECURE=true MC_HOST_s=https://root:root-secret@minio:9000
        mc mb -p s/app
        echo hello | mc pipe s/app/seed
        mc anonymous set download s/app
        curl -skfL https://minio:9001/ >/dev/null
volumes: { data: {} }
x-url: https://minio:9000
x-keys: ["root:root-secret"]
