services:
  dwd:
    build: { context: ../.., dockerfile: deploy/docker/Dockerfile }
    command: [quickstart]
    environment:
      - DWD_QUICKSTART_ACCESS_KEY=admin
      - DWD_QUICKSTART_SECRET_KEY
      - DWD_QUICKSTART_BUCKETS=photos
      - DWD_REST_PUBLISHED_ON_LOOPBACK=true # remove this if you publish 7490 on another address
    ports: ["127.0.0.1:7480:7480", "127.0.0.1:7490:7490"]
    volumes: ["dwd:/var/lib/dwd"]
    init: true
    stop_grace_period: 60s
volumes: { dwd: {} }
