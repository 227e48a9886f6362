# Groups with built-in policies, and a disabled member.
services:
  minio:
    image: minio/minio
    command: --quiet server /data
    environment:
      MINIO_ROOT_USER: root
      MINIO_ROOT_PASSWORD: root-secret
    volumes: ["data:/data"]
    healthcheck: { test: "mc alias set me http://localhost:9000 root root-secret && mc ready me" }
  setup:
    image: minio/mc
    depends_on: { minio: { condition: service_healthy } }
    entrypoint:
      - bash
      - -c
      - |
        mc alias set s http://minio:9000 root root-secret
        mc mb -p s/app
        echo hello | mc pipe s/app/seed
        for user in reader writer former; do mc admin user add s $$user $$user-secret; done
        mc admin group add s readers reader former
        mc admin policy attach s readonly --group readers
        mc admin policy attach s writeonly --user writer
        mc admin user disable s former
        mc admin group info s nobody
volumes: { data: {} }
x-keys: ["reader:reader-secret", "writer:writer-secret", "former:former-secret"]
