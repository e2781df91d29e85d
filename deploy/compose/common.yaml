# What all pyredis containers have in common; sentinel.yaml and cluster.yaml extend it.
services:
  server:
    image: pyredis:2.1.0
    pull_policy: never # it is built by the first service of each file
    restart: unless-stopped
    environment:
      REDISCLI_AUTH: ${REDISCLI_AUTH:?set a password}
      # With TLS=yes, tls.crt, tls.key and ca.crt are read from the folder tls.
      PYREDIS_TLS_DIR: ${TLS:+/tls}
    volumes:
      - ../conf/node.conf:/etc/pyredis/node.conf:ro
      - ../conf/sentinel.conf:/etc/pyredis/sentinel.conf:ro
      - ../conf/cluster.conf:/etc/pyredis/cluster.conf:ro
      - ./tls:/tls:ro
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 1g
    memswap_limit: 1g # memory and swap together, so no swap
    ulimits:
      nofile: 12080 # maxclients, and room for the server's own files and links
    stop_grace_period: 60s

  # A container that does nothing, and is healthy as soon as it runs.
  idle:
    extends: server
    command: [sleep, infinity]
    init: true
    healthcheck: {test: [CMD, "true"], interval: 2s}
