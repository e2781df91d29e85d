# A cluster of three primaries and three replicas; with `--profile proxies`, Envoy.
#
#     REDISCLI_AUTH=... docker compose -f deploy/compose/cluster.yaml up -d --wait
#
# All containers share one machine, so this survives the failure of a process, but not of the host.
name: pyredis-cluster

x-cluster: &cluster
  PYREDIS_ROLE: cluster
  PYREDIS_PEERS: redis-1,redis-2,redis-3,redis-4,redis-5,redis-6

x-node: &node
  extends: {file: common.yaml, service: server}

services:
  redis-1:
    <<: *node
    build: {context: ../.., dockerfile: deploy/Containerfile}
    pull_policy: build
    environment: {<<: *cluster, PYREDIS_NAME: redis-1}
    volumes: [redis-1:/data]
  redis-2:
    <<: *node
    environment: {<<: *cluster, PYREDIS_NAME: redis-2}
    volumes: [redis-2:/data]
  redis-3:
    <<: *node
    environment: {<<: *cluster, PYREDIS_NAME: redis-3}
    volumes: [redis-3:/data]
  redis-4:
    <<: *node
    environment: {<<: *cluster, PYREDIS_NAME: redis-4}
    volumes: [redis-4:/data]
  redis-5:
    <<: *node
    environment: {<<: *cluster, PYREDIS_NAME: redis-5}
    volumes: [redis-5:/data]
  redis-6:
    <<: *node
    environment: {<<: *cluster, PYREDIS_NAME: redis-6}
    volumes: [redis-6:/data]

  # Runs at every `up`, and changes nothing once the cluster exists.
  create:
    <<: *node
    restart: "no"
    healthcheck: {disable: true}
    command: >-
      pyredis cluster create
      redis-1:6379 redis-2:6379 redis-3:6379 redis-4:6379 redis-5:6379 redis-6:6379
      --replicas 1 --yes ${TLS:+--tls --cacert /tls/ca.crt}
    depends_on: [redis-1, redis-2, redis-3, redis-4, redis-5, redis-6]

  # `up --wait` takes the exit of a container for a failure, unless a service waits for that exit.
  created:
    extends: {file: common.yaml, service: idle}
    depends_on:
      create: {condition: service_completed_successfully}

  envoy:
    profiles: [proxies]
    image: docker.io/envoyproxy/envoy:v1.40.2
    restart: unless-stopped
    command: [envoy, -c, /etc/envoy/envoy.yaml, --disable-hot-restart]
    environment:
      REDISCLI_AUTH: ${REDISCLI_AUTH}
    volumes: [../proxies/envoy.yaml:/etc/envoy/envoy.yaml:ro]
    ports: ["127.0.0.1:6379:6379"]
    depends_on:
      create: {condition: service_completed_successfully}

volumes:
  redis-1:
  redis-2:
  redis-3:
  redis-4:
  redis-5:
  redis-6:
