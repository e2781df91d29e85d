# Alert rules. Those with only redis_exporter's names (redis_*) also work on Redis with the exporter.
groups:
  - name: redis
    rules:
      # The second condition ignores an almost idle cache, in which one miss would decide the rate.
      - alert: RedisLowHitRate
        expr: |
          sum by (job) (rate(redis_keyspace_hits_total[1m]))
            / sum by (job) (rate(redis_keyspace_hits_total[1m]) + rate(redis_keyspace_misses_total[1m]))
            < 0.9
          and sum by (job) (rate(redis_keyspace_hits_total[1m]) + rate(redis_keyspace_misses_total[1m]))
            > 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The hit rate of {{ $labels.job }} is {{ $value | humanizePercentage }}."

      # The rate that an application sees, from pyredis.caching with metrics=True. Redis cannot tell
      # it: the library's scripts count as hits also when they find an expired value.
      - alert: CacheLowHitRate
        expr: |
          1 - sum by (job, cache) (rate(pyredis_cache_events_total{event="misses"}[1m]))
            / sum by (job, cache) (rate(pyredis_cache_events_total{event=~".*hits|misses"}[1m]))
            < 0.9
          and sum by (job, cache) (rate(pyredis_cache_events_total{event=~".*hits|misses"}[1m])) > 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The hit rate of the cache {{ $labels.cache }} is {{ $value | humanizePercentage }}."

      # An ordinary failover ends within the delay. The labels that name the primary are dropped,
      # so that a replica that moves from one unreachable primary to another keeps its alert.
      - alert: RedisReplicationLinkDown
        expr: max by (job, instance) (redis_master_link_up) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The replica {{ $labels.instance }} is not connected to its primary."

      # The replica has not confirmed what its primary had ten seconds ago, whatever the write rate.
      - alert: RedisReplicationLag
        expr: |
          redis_connected_slave_offset_bytes{slave_state="online"}
            < on (job, instance) group_left redis_master_repl_offset offset 10s
        for: 15s
        labels:
          severity: warning
        annotations:
          summary: "The replica {{ $labels.slave_ip }}:{{ $labels.slave_port }} is more than ten seconds behind."

      # A time and not the counter, whose increase is missed if no scrape came before the failover.
      - alert: RedisFailover
        expr: time() - max by (job, master_name) (pyredis_last_failover_timestamp_seconds) < 300
        labels:
          severity: warning
        annotations:
          summary: "{{ or $labels.master_name $labels.job }} has a new primary."

      - alert: RedisSaveFailed
        expr: |
          redis_rdb_last_bgsave_status == 0
            or redis_aof_last_write_status == 0
            or redis_aof_last_bgrewrite_status == 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} could not write its snapshot or its AOF."

      # The delay is longer than the window, so a single burst does not count.
      - alert: RedisEvictingKeys
        expr: rate(redis_evicted_keys_total[1m]) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} evicts {{ $value | humanize }} keys a second."

      # Without maxmemory there is no limit to compare with. A cache that is meant to be full and to
      # evict should alert on its hit rate instead.
      - alert: RedisMemoryHigh
        expr: redis_memory_used_bytes / (redis_memory_max_bytes > 0) > 0.9
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of maxmemory."

      # One isolated Sentinel is no problem, so this fires only if none of them has a quorum.
      - alert: RedisSentinelQuorumLost
        expr: max by (job, master_name) (redis_sentinel_master_ckquorum_status) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Too few Sentinels are left for a failover of {{ $labels.master_name }}."

      - alert: RedisClusterDown
        expr: redis_cluster_state == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "The cluster node {{ $labels.instance }} refuses clients."

      # A dead server has no metrics, so none of the rules above can fire for it. Behind the
      # exporter, up stays 1 and redis_up becomes 0. If this Prometheus has other jobs, add a job
      # selector to up.
      - alert: RedisDown
        expr: up == 0 or redis_up == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer."
