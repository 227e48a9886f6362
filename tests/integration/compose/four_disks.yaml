# Four disks, with versioning, object lock, a lifecycle rule and a quota.
services:
  minio:
    image: minio/minio
    command: server /disk{1...4}
    environment:
      MINIO_ROOT_USER: root
      MINIO_ROOT_PASSWORD: root-secret
      MINIO_CI_CD: "1"
    volumes: ["./1:/disk1", "./2:/disk2", "./3:/disk3", "./4:/disk4"]
    healthcheck: { test: [CMD, curl, -f, "http://localhost:9000/minio/health/cluster"] }
  setup:
    image: minio/mc
    depends_on: { minio: { condition: service_healthy } }
    entrypoint:
      - bash
      - -c
      - |
        mc alias set s http://minio:9000 root root-secret
        mc cat s/app/seed >/dev/null
        mc mb -p s/app
        mc mb -p --with-lock s/media
        mc version enable s/app
        mc ilm rule add --noncurrent-expire-days 7 s/app
        mc quota set s/app --size 1GiB
        head -c 3000000 /dev/urandom >/tmp/seed
        mc cp /tmp/seed s/app/seed
        mc admin info s
x-needs-root: true
x-keys: ["root:root-secret"]
