# Added to sentinel.yaml, for applications that run on the host and ask localhost:26379.
#
#     docker compose -f deploy/compose/sentinel.yaml -f deploy/compose/host.yaml up -d --wait
#
# Sentinels send a client to the address that they use themselves, so it must be valid on both
# sides. Here all servers share one network, call each other localhost, and differ by port.
name: pyredis-host # with volumes of its own, since a Sentinel's file has the addresses

x-group: &group
  PYREDIS_SENTINELS: localhost:26379,localhost:26380,localhost:26381
  PYREDIS_PRIMARY: localhost:6379

services:
  # It only owns the network, which so outlives the restart of any server.
  network:
    extends: {file: common.yaml, service: idle}
    ports: ["127.0.0.1:6379-6381:6379-6381", "127.0.0.1:26379-26381:26379-26381"]

  redis-1:
    network_mode: service:network
    command: [pyredis, service, start, --metrics-port, "9121"]
    environment: {<<: *group, PYREDIS_NAME: "localhost:6379"}
  redis-2:
    network_mode: service:network
    command: [pyredis, service, start, --metrics-port, "9122"]
    environment: {<<: *group, PYREDIS_NAME: "localhost:6380"}
  redis-3:
    network_mode: service:network
    command: [pyredis, service, start, --metrics-port, "9123"]
    environment: {<<: *group, PYREDIS_NAME: "localhost:6381"}

  sentinel-1:
    network_mode: service:network
    command: [pyredis, service, start, --metrics-port, "9124"]
    environment: {<<: *group, PYREDIS_NAME: "localhost:26379"}
  sentinel-2:
    network_mode: service:network
    command: [pyredis, service, start, --metrics-port, "9125"]
    environment: {<<: *group, PYREDIS_NAME: "localhost:26380"}
  sentinel-3:
    network_mode: service:network
    command: [pyredis, service, start, --metrics-port, "9126"]
    environment: {<<: *group, PYREDIS_NAME: "localhost:26381"}
