# A primary, two replicas and three Sentinels; with `--profile proxies`, HAProxy and twemproxy.
#
#     REDISCLI_AUTH=... docker compose -f deploy/compose/sentinel.yaml up -d --wait
#
# For applications on the host, add host.yaml.
# All containers share one machine, so this survives the failure of a process, but not of the host.
name: pyredis-sentinel

x-group: &group
  PYREDIS_SENTINELS: sentinel-1,sentinel-2,sentinel-3
  PYREDIS_PRIMARY: redis-1 # only at first; after that the Sentinels decide

x-node: &node
  extends: {file: common.yaml, service: server}
  pre_stop:
    - command: [pyredis, service, handover]
  # Services stop in reverse order, so the Sentinels see and record the last handover.
  depends_on: [sentinel-1, sentinel-2, sentinel-3]

x-sentinel: &sentinel
  extends: {file: common.yaml, service: server}
  mem_limit: 256m
  memswap_limit: 256m

services:
  redis-1:
    <<: *node
    build: {context: ../.., dockerfile: deploy/Containerfile}
    pull_policy: build
    environment: {<<: *group, PYREDIS_NAME: redis-1}
    volumes: [redis-1:/data]
  redis-2:
    <<: *node
    environment: {<<: *group, PYREDIS_NAME: redis-2}
    volumes: [redis-2:/data]
  redis-3:
    <<: *node
    environment: {<<: *group, PYREDIS_NAME: redis-3}
    volumes: [redis-3:/data]

  sentinel-1:
    <<: *sentinel
    environment: {<<: *group, PYREDIS_ROLE: sentinel, PYREDIS_NAME: sentinel-1}
    volumes: [sentinel-1:/data]
  sentinel-2:
    <<: *sentinel
    environment: {<<: *group, PYREDIS_ROLE: sentinel, PYREDIS_NAME: sentinel-2}
    volumes: [sentinel-2:/data]
  sentinel-3:
    <<: *sentinel
    environment: {<<: *group, PYREDIS_ROLE: sentinel, PYREDIS_NAME: sentinel-3}
    volumes: [sentinel-3:/data]

  haproxy:
    profiles: [proxies]
    image: docker.io/library/haproxy:3.4
    restart: unless-stopped
    command: [haproxy, -W, -db, -f, /etc/haproxy/haproxy.cfg]
    environment:
      REDISCLI_AUTH: ${REDISCLI_AUTH}
    volumes: [../proxies/haproxy.cfg:/etc/haproxy/haproxy.cfg:ro]
    ports: ["127.0.0.1:6379:6379", "127.0.0.1:6380:6380"]

  twemproxy:
    profiles: [proxies]
    build:
      dockerfile_inline: |
        FROM docker.io/library/debian:13-slim
        RUN apt-get update && apt-get install -y --no-install-recommends nutcracker
    user: "65534:65534"
    restart: unless-stopped
    # twemproxy reads no environment variables, so the password is put into a copy of its file.
    command:
      - bash
      - -c
      - >-
        text=$$(cat /etc/nutcracker/nutcracker.yml)
        && echo "$${text//PASSWORD/"$$REDISCLI_AUTH"}" > /tmp/nutcracker.yml
        && exec nutcracker -c /tmp/nutcracker.yml -a 127.0.0.1 -o /dev/stderr
    environment:
      REDISCLI_AUTH: ${REDISCLI_AUTH}
    volumes: [../proxies/nutcracker.yml:/etc/nutcracker/nutcracker.yml:ro]
    tmpfs: [/tmp]
    depends_on:
      haproxy: {condition: service_started, restart: true} # it resolves names only at its start

volumes:
  redis-1:
  redis-2:
  redis-3:
  sentinel-1:
  sentinel-2:
  sentinel-3:
