# Everything in variables, with a region and public addresses, and a second administrator.
services:
  minio:
    image: minio/minio
    command: server
    environment:
      MINIO_ROOT_USER: root
      MINIO_ROOT_PASSWORD: root-secret
      MINIO_VOLUMES: /data/minio
      MINIO_ADDRESS: ":3200"
      MINIO_CONSOLE_ADDRESS: ":3201"
      MINIO_REGION: eu-central-2
      MINIO_SERVER_URL: http://localhost:3200
      MINIO_BROWSER_REDIRECT_URL: http://localhost:3201/
      MINIO_API_CORS_ALLOW_ORIGIN: "*"
    volumes: ["data:/data"]
    healthcheck: { test: [CMD, curl, -f, "http://localhost:3200/minio/health/live"] }
  setup:
    image: minio/mc
    depends_on: { minio: { condition: service_healthy } }
    entrypoint:
      - bash
      - -c
      - |
        mc alias set s http://minio:3200 root root-secret
        mc mb -p --region eu-central-2 s/app
        echo hello | mc pipe s/app/seed
        mc stat s/app | grep eu-central-2
        mc admin user add s console console-secret
        mc admin policy attach s consoleAdmin --user console
        curl -sfL http://localhost:3201/ >/dev/null
volumes: { data: {} }
x-url: http://minio:3200
x-keys: ["root:root-secret", "console:console-secret"]
