# Run with: promtool test rules alerts_test.yml
# Each test has a series that must fire its alert, and series that must not.
rule_files:
  - alerts.yml
evaluation_interval: 10s

tests:
  - name: hit rate
    interval: 10s
    input_series:
      # 80 % for five minutes, then 100 %
      - { series: 'redis_keyspace_hits_total{job="cold", instance="a"}', values: "0+800x60" }
      - { series: 'redis_keyspace_misses_total{job="cold", instance="a"}', values: "0+200x30 6000x29" }
      # One node has 50 %, but the group has 95 %.
      - { series: 'redis_keyspace_hits_total{job="warm", instance="a"}', values: "0+900x60" }
      - { series: 'redis_keyspace_misses_total{job="warm", instance="a"}', values: "0x60" }
      - { series: 'redis_keyspace_hits_total{job="warm", instance="b"}', values: "0+50x60" }
      - { series: 'redis_keyspace_misses_total{job="warm", instance="b"}', values: "0+50x60" }
      - { series: 'redis_keyspace_hits_total{job="idle", instance="a"}', values: "0x60" }
      - { series: 'redis_keyspace_misses_total{job="idle", instance="a"}', values: "0+1x60" }
    alert_rule_test:
      - { eval_time: 2m, alertname: RedisLowHitRate }
      - eval_time: 3m
        alertname: RedisLowHitRate
        exp_alerts:
          - exp_labels: { job: cold, severity: warning }
            exp_annotations: { summary: "The hit rate of cold is 80%." }
      - { eval_time: 6m, alertname: RedisLowHitRate }

  - name: hit rate of an application
    interval: 10s
    input_series:
      - { series: 'pyredis_cache_events_total{job="j", cache="cold", event="hits"}', values: "0+50x60" }
      - { series: 'pyredis_cache_events_total{job="j", cache="cold", event="local_hits"}', values: "0+30x60" }
      - { series: 'pyredis_cache_events_total{job="j", cache="cold", event="misses"}', values: "0+20x60" }
      - { series: 'pyredis_cache_events_total{job="j", cache="cold", event="loads"}', values: "0+20x60" }
      - { series: 'pyredis_cache_events_total{job="j", cache="warm", event="hits"}', values: "0+91x60" }
      - { series: 'pyredis_cache_events_total{job="j", cache="warm", event="misses"}', values: "0+9x60" }
      - { series: 'pyredis_cache_events_total{job="j", cache="idle", event="misses"}', values: "0+1x60" }
    alert_rule_test:
      - { eval_time: 2m, alertname: CacheLowHitRate }
      - eval_time: 3m
        alertname: CacheLowHitRate
        exp_alerts:
          - exp_labels: { job: j, cache: cold, severity: warning }
            exp_annotations: { summary: "The hit rate of the cache cold is 80%." }

  - name: replication link
    interval: 10s
    input_series:
      - { series: 'redis_master_link_up{job="j", instance="cut", master_host="a"}', values: "1 0 0 stale" }
      - { series: 'redis_master_link_up{job="j", instance="cut", master_host="b"}', values: "_x3 0 0 1" }
      - { series: 'redis_master_link_up{job="j", instance="failover"}', values: "1 1 1 0 0 1" }
    alert_rule_test:
      - eval_time: 40s
        alertname: RedisReplicationLinkDown
        exp_alerts:
          - exp_labels: { job: j, instance: cut, severity: critical }
            exp_annotations: { summary: "The replica cut is not connected to its primary." }
      - { eval_time: 50s, alertname: RedisReplicationLinkDown }

  - name: replication lag
    interval: 10s
    input_series:
      - { series: 'redis_master_repl_offset{job="j", instance="p"}', values: "1000+100x9" }
      - { series: 'redis_connected_slave_offset_bytes{job="j", instance="p", slave_ip="slow", slave_port="1", slave_state="online"}', values: "1000+50x9" }
      - { series: 'redis_connected_slave_offset_bytes{job="j", instance="p", slave_ip="close", slave_port="1", slave_state="online"}', values: "910+100x9" }
      - { series: 'redis_connected_slave_offset_bytes{job="j", instance="p", slave_ip="new", slave_port="1", slave_state="wait_bgsave"}', values: "0x9" }
    alert_rule_test:
      - { eval_time: 40s, alertname: RedisReplicationLag }
      - eval_time: 1m
        alertname: RedisReplicationLag
        exp_alerts:
          - exp_labels: { job: j, instance: p, slave_ip: slow, slave_port: "1", slave_state: online, severity: warning }
            exp_annotations: { summary: "The replica slow:1 is more than ten seconds behind." }

  - name: failovers
    interval: 10s
    input_series:
      - { series: 'pyredis_last_failover_timestamp_seconds{job="j", instance="a", master_name="m"}', values: "_x2 15x40" }
      - { series: 'pyredis_last_failover_timestamp_seconds{job="j", instance="b", master_name="m"}', values: "_x2 16x40" }
      - { series: 'pyredis_last_failover_timestamp_seconds{job="cluster", instance="c"}', values: "_x2 15x40" }
    alert_rule_test:
      - { eval_time: 10s, alertname: RedisFailover }
      - eval_time: 20s
        alertname: RedisFailover
        exp_alerts:
          - exp_labels: { job: j, master_name: m, severity: warning }
            exp_annotations: { summary: "m has a new primary." }
          - exp_labels: { job: cluster, severity: warning }
            exp_annotations: { summary: "cluster has a new primary." }
      - { eval_time: 6m, alertname: RedisFailover }

  - name: failed saves
    interval: 10s
    input_series:
      - { series: 'redis_rdb_last_bgsave_status{instance="a"}', values: "1 0 0 1" }
      - { series: 'redis_aof_last_write_status{instance="a"}', values: "1 0 1 1" }
      - { series: 'redis_aof_last_write_status{instance="b"}', values: "1 0 0 1" }
      - { series: 'redis_aof_last_bgrewrite_status{instance="c"}', values: "1 0 0 1" }
    alert_rule_test:
      - eval_time: 10s
        alertname: RedisSaveFailed
        exp_alerts:
          - exp_labels: { instance: a, severity: critical }
            exp_annotations: { summary: "a could not write its snapshot or its AOF." }
          - exp_labels: { instance: b, severity: critical }
            exp_annotations: { summary: "b could not write its snapshot or its AOF." }
          - exp_labels: { instance: c, severity: critical }
            exp_annotations: { summary: "c could not write its snapshot or its AOF." }
      - { eval_time: 30s, alertname: RedisSaveFailed }

  - name: evictions
    interval: 10s
    input_series:
      - { series: 'redis_evicted_keys_total{instance="full"}', values: "0+50x20" }
      - { series: 'redis_evicted_keys_total{instance="burst"}', values: "0 900x19" }
    alert_rule_test:
      - eval_time: 150s
        alertname: RedisEvictingKeys
        exp_alerts:
          - exp_labels: { instance: full, severity: warning }
            exp_annotations: { summary: "full evicts 5 keys a second." }

  - name: memory
    interval: 10s
    input_series:
      - { series: 'redis_memory_used_bytes{instance="full"}', values: "95x9" }
      - { series: 'redis_memory_max_bytes{instance="full"}', values: "100x9" }
      - { series: 'redis_memory_used_bytes{instance="roomy"}', values: "85x9" }
      - { series: 'redis_memory_max_bytes{instance="roomy"}', values: "100x9" }
      - { series: 'redis_memory_used_bytes{instance="unlimited"}', values: "95x9" }
      - { series: 'redis_memory_max_bytes{instance="unlimited"}', values: "0x9" }
    alert_rule_test:
      - eval_time: 1m
        alertname: RedisMemoryHigh
        exp_alerts:
          - exp_labels: { instance: full, severity: warning }
            exp_annotations: { summary: "full uses 95% of maxmemory." }

  - name: quorum
    interval: 10s
    input_series:
      - { series: 'redis_sentinel_master_ckquorum_status{job="j", instance="a", master_name="m"}', values: "0x12" }
      - { series: 'redis_sentinel_master_ckquorum_status{job="j", instance="b", master_name="m"}', values: "1x6 stale" }
    alert_rule_test:
      - { eval_time: 1m, alertname: RedisSentinelQuorumLost }
      - eval_time: 2m
        alertname: RedisSentinelQuorumLost
        exp_alerts:
          - exp_labels: { job: j, master_name: m, severity: critical }
            exp_annotations: { summary: "Too few Sentinels are left for a failover of m." }

  - name: servers that are down
    interval: 10s
    input_series:
      - { series: 'redis_cluster_state{instance="minority"}', values: "0x6" }
      - { series: 'redis_cluster_state{instance="majority"}', values: "1x6" }
      - { series: 'up{instance="dead"}', values: "0x6" }
      - { series: 'up{instance="alive"}', values: "1x6" }
    alert_rule_test:
      - eval_time: 1m
        alertname: RedisClusterDown
        exp_alerts:
          - exp_labels: { instance: minority, severity: critical }
            exp_annotations: { summary: "The cluster node minority refuses clients." }
      - eval_time: 1m
        alertname: RedisDown
        exp_alerts:
          - exp_labels: { instance: dead, severity: critical }
            exp_annotations: { summary: "dead does not answer." }
