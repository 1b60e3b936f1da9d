# One node for Docker Compose. docs/container.md describes the image, and how to build and load it.
#
#   docker compose up --detach
#   docker compose logs                                         # has the setup code for https://localhost:18083
#   docker compose exec posthouse posthouse users add meter-17
#   docker compose exec posthouse posthouse config ca > ca.crt  # with which clients verify port 8883
name: posthouse

services:
  posthouse:
    image: posthouse:latest
    pull_policy: never
    hostname: posthouse  # becomes node.name at the first start
    restart: unless-stopped
    # Remove the address to admit other machines.
    ports:
      - "127.0.0.1:8883:8883"
      - "127.0.0.1:18083:18083"
    volumes:
      - data:/var/lib/posthouse
      # A directory with your own posthouse.toml:
      # - ./etc:/etc/posthouse:ro
    tmpfs:
      - /tmp
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 1g
    ulimits:
      nofile: 524288  # one for each connection; an engine without root refuses more than `ulimit -Hn`
    stop_grace_period: 30s
    healthcheck:
      test: [CMD, posthouse, status]
      interval: 30s
      start_period: 15m  # the recovery of large stores

volumes:
  data:
