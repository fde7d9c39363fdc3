# Three Henge nodes on one machine, with TLS and tokens. See docs/deploy.md.
#   docker compose up --detach --wait
#   docker compose exec h1 henge status
name: henge

x-node: &node
  image: henge:VERSION
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  environment:
    HENGE_EXPECT: "3"
    HENGE_JOIN: h1:7422,h2:7422,h3:7422
    HENGE_SECRET_FILE: /etc/henge/secret
    HENGE_CREATE_SECRET: "true" # the first node to start creates it in the shared volume
    TMPDIR: /data # for henge export --format csv
  healthcheck:
    test: [CMD, henge, status, --check]
    interval: 5s
    start_period: 1m

services:
  h1:
    <<: *node
    hostname: h1
    ports: ["127.0.0.1:7420:7420"]
    volumes: ["h1:/data", "secret:/etc/henge"]
  h2:
    <<: *node
    hostname: h2
    ports: ["127.0.0.1:7430:7420"]
    volumes: ["h2:/data", "secret:/etc/henge"]
  h3:
    <<: *node
    hostname: h3
    ports: ["127.0.0.1:7440:7420"]
    volumes: ["h3:/data", "secret:/etc/henge"]

volumes: {h1: {}, h2: {}, h3: {}, secret: {}}
