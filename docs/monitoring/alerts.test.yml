# Tests of alerts.yml: `promtool test rules alerts.test.yml`. Each check lists all alerts that fire at that time.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a healthy cluster does not mask one without a primary in the same job
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_up{job="kv", instance="b", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="kv", instance="a", cluster="1", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="kv", instance="b", cluster="2", replica="0"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="kv", instance="b", group="0", replica="0"}', values: 1x4 0x15 }
    promql_expr_test:
      - expr: &firing group by (alertname, job, cluster, instance, certificate) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="VsrNoPrimary", job="kv", cluster="2"}', value: 1 }

  - name: namespaces keep clusters with one id apart
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", namespace="healthy", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_up{job="kv", namespace="leaderless", instance="b", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_up{job="kv", namespace="down", instance="c", group="0", replica="0"}', values: 1x4 stale }
      - { series: 'vsr_transport_info{job="kv", namespace="healthy", instance="a", cluster="1", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="kv", namespace="leaderless", instance="b", cluster="1", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="kv", namespace="down", instance="c", cluster="1", replica="0"}', values: 1x4 stale }
      - { series: 'vsr_is_primary{job="kv", namespace="healthy", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="kv", namespace="leaderless", instance="b", group="0", replica="0"}', values: 0x20 }
    promql_expr_test:
      - expr: group by (alertname, namespace, cluster) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="VsrAllReplicasDown", namespace="down", cluster="1"}', value: 1 }
          - { labels: '{alertname="VsrNoPrimary", namespace="leaderless", cluster="1"}', value: 1 }

  - name: jobs keep clusters apart without the TCP transport
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_up{job="other", instance="b", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="other", instance="b", group="0", replica="0"}', values: 0x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="VsrNoPrimary", job="other"}', value: 1 }

  - name: a primary of an older release counts for its cluster
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_up{job="kv", instance="b", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="kv", instance="a", cluster="1", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_connected{job="kv", instance="b", cluster="1", replica="0", peer="1"}', values: 1x20 }
      - { series: 'vsr_transport_connected{job="kv", instance="b", cluster="1", replica="0", peer="2"}', values: 0x20 }
      - { series: 'vsr_is_primary{job="kv", instance="a", group="0", replica="0"}', values: 0x20 }
      - { series: 'vsr_is_primary{job="kv", instance="b", group="0", replica="0"}', values: 1x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []

  - name: all replicas of one cluster go down while another cluster is healthy
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="kv", instance="a", cluster="1", replica="0"}', values: 1x20 }
      - { series: 'vsr_up{job="kv", instance="b", group="0", replica="0"}', values: 1x4 stale }
      - { series: 'vsr_transport_info{job="kv", instance="b", cluster="2", replica="0"}', values: 1x4 stale }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="VsrAllReplicasDown", job="kv", cluster="2"}', value: 1 }
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="VsrAllReplicasDown", job="kv", cluster="2"}', value: 1 }

  - name: no replica was ever scraped
    interval: 1m
    input_series:
      - { series: 'up{job="vsr-kv", instance="a"}', values: 0x20 }
      - { series: 'up{job="node", instance="a"}', values: 0x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="VsrAllReplicasDown", job="vsr-kv"}', value: 1 }
          - { labels: '{alertname="VsrNoMetrics"}', value: 1 }

  - name: only groups of three or more voters are expected to tolerate a failure
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_up{job="kv", instance="b", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="kv", instance="a", cluster="1", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="kv", instance="b", cluster="2", replica="0"}', values: 1x20 }
      - { series: 'vsr_voters{job="kv", instance="a", group="0", replica="0"}', values: 2x20 }
      - { series: 'vsr_tolerated_failures{job="kv", instance="a", group="0", replica="0"}', values: 0x20 }
      - { series: 'vsr_voters{job="kv", instance="b", group="0", replica="0"}', values: 3x20 }
      - { series: 'vsr_tolerated_failures{job="kv", instance="b", group="0", replica="0"}', values: 1x4 0x15 }
      - { series: 'vsr_link_missing{job="kv", instance="b", group="0", replica="0", link="R1-R2"}', values: 0x4 1x15 }
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples: []
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="VsrNoFaultTolerance", job="kv", cluster="2"}', value: 1 }
          - { labels: '{alertname="VsrLinkMissing", job="kv", cluster="2"}', value: 1 }

  - name: a replica is not ready because its disk is full
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_ready{job="kv", instance="a", group="0", replica="0"}', values: 1x4 0x15 }
      - { series: 'vsr_storage_stalled{job="kv", instance="a", group="0", replica="0"}', values: 0x4 1x15 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="VsrReplicaNotReady", job="kv", instance="a"}', value: 1 }
          - { labels: '{alertname="VsrStorageWaitsForRoom", job="kv", instance="a"}', value: 1 }

  - name: a dead peer is reported until it is removed, and not by a stopped replica
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_peer_up{job="kv", instance="a", group="0", replica="0", peer="2"}', values: 1x4 0x4 NaN NaN NaN }
      - { series: 'vsr_up{job="kv", instance="b", group="0", replica="0"}', values: 0x20 }
      - { series: 'vsr_peer_up{job="kv", instance="b", group="0", replica="0", peer="2"}', values: 0x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="VsrReplicaGone", job="kv", instance="a"}', value: 1 }
      - expr: *firing
        eval_time: 11m
        exp_samples: []

  - name: a backup replica lags in one of two clusters
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_up{job="kv", instance="b", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="kv", instance="a", cluster="1", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="kv", instance="b", cluster="2", replica="0"}', values: 1x20 }
      - { series: 'vsr_op_number{job="kv", instance="a", group="0", replica="0"}', values: 90000x20 }
      - { series: 'vsr_peer_acknowledged_number{job="kv", instance="a", group="0", replica="0", peer="1"}', values: 90000x20 }
      - { series: 'vsr_op_number{job="kv", instance="b", group="0", replica="0"}', values: 20000x20 }
      - { series: 'vsr_peer_acknowledged_number{job="kv", instance="b", group="0", replica="0", peer="1"}', values: 5x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="VsrBackupBehind", job="kv", instance="b"}', value: 1 }

  - name: commits are slow at a and stand still at b, while c is only busy and d is a backup replica
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_op_number{job="kv", instance="a", group="0", replica="0"}', values: 320+600x20 }
      - { series: 'vsr_commit_number{job="kv", instance="a", group="0", replica="0"}', values: 0+600x20 }
      - { series: 'vsr_operations_committed_total{job="kv", instance="a", group="0", replica="0"}', values: 0+600x20 }
      - { series: 'vsr_up{job="kv", instance="b", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="kv", instance="b", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_op_number{job="kv", instance="b", group="0", replica="0"}', values: 8x20 }
      - { series: 'vsr_commit_number{job="kv", instance="b", group="0", replica="0"}', values: 7x20 }
      - { series: 'vsr_operations_committed_total{job="kv", instance="b", group="0", replica="0"}', values: 7x20 }
      - { series: 'vsr_up{job="kv", instance="c", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="kv", instance="c", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_op_number{job="kv", instance="c", group="0", replica="0"}', values: 5000+600000x20 }
      - { series: 'vsr_commit_number{job="kv", instance="c", group="0", replica="0"}', values: 0+600000x20 }
      - { series: 'vsr_operations_committed_total{job="kv", instance="c", group="0", replica="0"}', values: 0+600000x20 }
      - { series: 'vsr_up{job="kv", instance="d", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="kv", instance="d", group="0", replica="0"}', values: 0x20 }
      - { series: 'vsr_op_number{job="kv", instance="d", group="0", replica="0"}', values: 320+600x20 }
      - { series: 'vsr_commit_number{job="kv", instance="d", group="0", replica="0"}', values: 0+600x20 }
      - { series: 'vsr_operations_committed_total{job="kv", instance="d", group="0", replica="0"}', values: 0+600x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples: []
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="VsrCommitsSlow", job="kv", instance="a"}', value: 1 }
          - { labels: '{alertname="VsrCommitsSlow", job="kv", instance="b"}', value: 1 }

  - name: most requests are slow at a, and only a few at b
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_request_duration_seconds_bucket{job="kv", instance="a", group="0", replica="0", le="1"}', values: 0+10x20 }
      - { series: 'vsr_request_duration_seconds_bucket{job="kv", instance="a", group="0", replica="0", le="10"}', values: 0+60x20 }
      - { series: 'vsr_request_duration_seconds_bucket{job="kv", instance="a", group="0", replica="0", le="+Inf"}', values: 0+100x20 }
      - { series: 'vsr_request_duration_seconds_bucket{job="kv", instance="b", group="0", replica="0", le="1"}', values: 0+90x20 }
      - { series: 'vsr_request_duration_seconds_bucket{job="kv", instance="b", group="0", replica="0", le="10"}', values: 0+95x20 }
      - { series: 'vsr_request_duration_seconds_bucket{job="kv", instance="b", group="0", replica="0", le="+Inf"}', values: 0+100x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="VsrCommitsSlow", job="kv", instance="a"}', value: 1 }

  - name: a catch-up has used half of its log
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_catch_up_bytes{job="kv", instance="a", group="0", replica="0"}', values: 0+100x10 }
      - { series: 'vsr_catch_up_limit_bytes{job="kv", instance="a", group="0", replica="0"}', values: 1000x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="VsrCatchUpSlow", job="kv", instance="a"}', value: 1 }

  - name: a catch-up starts again
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_catch_ups_abandoned_total{job="kv", instance="a", group="0", replica="0"}', values: 0x4 1x15 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="VsrCatchUpRestarted", job="kv", instance="a"}', value: 1 }

  - name: view changes are counted per cluster
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_up{job="kv", instance="b", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="kv", instance="a", cluster="1", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="kv", instance="b", cluster="2", replica="0"}', values: 1x20 }
      - { series: 'vsr_view_changes_total{job="kv", instance="a", group="0", replica="0"}', values: 0+1x20 }
      - { series: 'vsr_view_changes_total{job="kv", instance="b", group="0", replica="0"}', values: 0+1x10 15+5x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="VsrUnsteady", job="kv", cluster="2"}', value: 1 }

  - name: states differ and logs are lost
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_digests_differ_total{job="kv", instance="a", group="0", replica="0"}', values: 0x4 1x15 }
      - { series: 'vsr_memory_losses_proven_total{job="kv", instance="a", group="0", replica="0"}', values: 0x4 1x15 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="VsrStatesDiffer", job="kv", instance="a"}', value: 1 }
          - { labels: '{alertname="VsrLogsLost", job="kv", instance="a"}', value: 1 }

  - name: replicas refuse each other
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_refusals_total{job="kv", instance="a", cluster="1", replica="0", reason="untrusted"}', values: 0+10x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="VsrReplicasRefuseEachOther", job="kv", instance="a", cluster="1"}', value: 1 }

  - name: a refused renewal is reported while it lasts, but half-written files are not
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_certificate_renewal_failing{job="kv", instance="a", cluster="1", replica="0"}', values: 0 1 0 0 1x10 0x5 }
      - { series: 'vsr_kv_certificate_renewal_failing{job="kv", instance="a", replica="0"}', values: 0 1 0 0 1x10 0x5 }
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 14m
        exp_samples:
          - { labels: '{alertname="VsrCertificateUnusable", job="kv", instance="a", cluster="1"}', value: 1 }
          - { labels: '{alertname="VsrClientPortCertificateUnusable", job="kv", instance="a"}', value: 1 }
      - expr: *firing
        eval_time: 16m
        exp_samples: []

  - name: certificates approach their expiry, expire, and are renewed
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="kv", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_certificate_seconds_until_expiry{job="kv", instance="a", cluster="1", replica="0", certificate="leaf"}', values: 1300000 1200000 80000 -60 9000000 }
      - { series: 'vsr_kv_certificate_seconds_until_expiry{job="kv", instance="a", replica="0", certificate="ca"}', values: 1300000 1200000 80000 -60 9000000 }
    promql_expr_test:
      - expr: *firing
        eval_time: 0m
        exp_samples: []
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="VsrCertificateExpiresSoon", job="kv", instance="a", cluster="1", certificate="leaf"}', value: 1 }
          - { labels: '{alertname="VsrClientPortCertificateExpiresSoon", job="kv", instance="a", certificate="ca"}', value: 1 }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="VsrCertificateExpiresSoon", job="kv", instance="a", cluster="1", certificate="leaf"}', value: 1 }
          - { labels: '{alertname="VsrClientPortCertificateExpiresSoon", job="kv", instance="a", certificate="ca"}', value: 1 }
          - { labels: '{alertname="VsrCertificateExpiring", job="kv", instance="a", cluster="1", certificate="leaf"}', value: 1 }
          - { labels: '{alertname="VsrClientPortCertificateExpiring", job="kv", instance="a", certificate="ca"}', value: 1 }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="VsrCertificateExpiresSoon", job="kv", instance="a", cluster="1", certificate="leaf"}', value: 1 }
          - { labels: '{alertname="VsrClientPortCertificateExpiresSoon", job="kv", instance="a", certificate="ca"}', value: 1 }
          - { labels: '{alertname="VsrCertificateExpiring", job="kv", instance="a", cluster="1", certificate="leaf"}', value: 1 }
          - { labels: '{alertname="VsrClientPortCertificateExpiring", job="kv", instance="a", certificate="ca"}', value: 1 }
      - expr: *firing
        eval_time: 4m
        exp_samples: []

  - name: the certificates of any binary and of its gateway are reported separately
    interval: 1m
    input_series:
      - { series: 'bank_certificate_renewal_failing{job="bank", instance="a", replica="0"}', values: 1x5 }
      - { series: 'bank_certificate_seconds_until_expiry{job="bank", instance="a", replica="0", certificate="leaf"}', values: 80000x5 }
      - { series: 'bank_http_certificate_renewal_failing{job="bank", instance="a", replica="0"}', values: 1x5 }
      - { series: 'bank_http_certificate_seconds_until_expiry{job="bank", instance="a", replica="0", certificate="leaf"}', values: 80000x5 }
    promql_expr_test:
      - expr: group by (alertname, source) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="VsrClientPortCertificateUnusable", source="bank"}', value: 1 }
          - { labels: '{alertname="VsrClientPortCertificateUnusable", source="bank_http"}', value: 1 }
          - { labels: '{alertname="VsrClientPortCertificateExpiresSoon", source="bank"}', value: 1 }
          - { labels: '{alertname="VsrClientPortCertificateExpiresSoon", source="bank_http"}', value: 1 }
          - { labels: '{alertname="VsrClientPortCertificateExpiring", source="bank"}', value: 1 }
          - { labels: '{alertname="VsrClientPortCertificateExpiring", source="bank_http"}', value: 1 }

  - name: actors need an operator until the primary reports that they are repaired
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="shop", instance="a", cluster="1", replica="0"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="shop", instance="a", group="0", replica="0"}', values: 1x20 }
      - { series: 'vsr_actor_dead_letters{job="shop", instance="a", group="0", replica="0"}', values: 0 3x8 0x10 }
      - { series: 'vsr_actor_deliveries_paused{job="shop", instance="a", group="0", replica="0"}', values: 0x3 1x5 0x10 }
      - { series: 'vsr_actor_failed_effects{job="shop", instance="a", group="0", replica="0"}', values: 0 2x8 0x10 }
      - { series: 'vsr_actor_effects_held{job="shop", instance="a", group="0", replica="0"}', values: 0 1x8 0x10 }
      # This backup replica is cut off, and keeps an old state.
      - { series: 'vsr_transport_info{job="shop", instance="b", cluster="1", replica="1"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="shop", instance="b", group="0", replica="1"}', values: 0x20 }
      - { series: 'vsr_actor_dead_letters{job="shop", instance="b", group="0", replica="1"}', values: 3x20 }
      - { series: 'vsr_actor_deliveries_paused{job="shop", instance="b", group="0", replica="1"}', values: 1x20 }
      - { series: 'vsr_actor_failed_effects{job="shop", instance="b", group="0", replica="1"}', values: 2x20 }
      - { series: 'vsr_actor_effects_held{job="shop", instance="b", group="0", replica="1"}', values: 1x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="VsrDeadLetters", job="shop", cluster="1"}', value: 1 }
          - { labels: '{alertname="VsrEffectsFailed", job="shop", cluster="1"}', value: 1 }
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="VsrDeadLetters", job="shop", cluster="1"}', value: 1 }
          - { labels: '{alertname="VsrDeliveriesPaused", job="shop", cluster="1"}', value: 1 }
          - { labels: '{alertname="VsrEffectsFailed", job="shop", cluster="1"}', value: 1 }
          - { labels: '{alertname="VsrEffectsHeld", job="shop", cluster="1"}', value: 1 }
      - expr: *firing
        eval_time: 12m
        exp_samples: []

  - name: old effects and limits that are nearly reached count at the primary
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", group="0", replica="0"}', values: 1x30 }
      - { series: 'vsr_transport_info{job="shop", instance="a", cluster="1", replica="0"}', values: 1x30 }
      - { series: 'vsr_is_primary{job="shop", instance="a", group="0", replica="0"}', values: 1x30 }
      - { series: 'vsr_actor_oldest_effect_age{job="shop", instance="a", group="0", replica="0", effect="mail"}', values: 0+60x22 0x7 }
      - { series: 'vsr_actor_oldest_effect_age{job="shop", instance="a", group="0", replica="0", effect="payout"}', values: 1x30 }
      - { series: 'vsr_actor_limit_usage{job="shop", instance="a", group="0", replica="0", limit="effects_max"}', values: 0+0.045x22 0x7 }
      # This backup replica is cut off, and keeps an old state.
      - { series: 'vsr_transport_info{job="shop", instance="b", cluster="1", replica="1"}', values: 1x30 }
      - { series: 'vsr_is_primary{job="shop", instance="b", group="0", replica="1"}', values: 0x30 }
      - { series: 'vsr_actor_oldest_effect_age{job="shop", instance="b", group="0", replica="1", effect="payout"}', values: 5000x30 }
      - { series: 'vsr_actor_limit_usage{job="shop", instance="b", group="0", replica="1", limit="queue_max"}', values: 1x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples: []
      - expr: group by (alertname, effect, limit) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="VsrEffectOld", effect="mail"}', value: 1 }
          - { labels: '{alertname="VsrActorLimitNear", limit="effects_max"}', value: 1 }
      - expr: *firing
        eval_time: 25m
        exp_samples: []

  - name: a step whose provider repeats a 500 is reported within 20 minutes, even with a failover
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", group="0", replica="0"}', values: 1x30 }
      - { series: 'vsr_transport_info{job="shop", instance="a", cluster="1", replica="0"}', values: 1x30 }
      - { series: 'vsr_is_primary{job="shop", instance="a", group="0", replica="0"}', values: 1x16 0x13 }
      - { series: 'vsr_actor_oldest_effect_age{job="shop", instance="a", group="0", replica="0", effect="(step)"}', values: 0+60x30 }
      - { series: 'vsr_up{job="shop", instance="b", group="0", replica="1"}', values: 1x30 }
      - { series: 'vsr_transport_info{job="shop", instance="b", cluster="1", replica="1"}', values: 1x30 }
      - { series: 'vsr_is_primary{job="shop", instance="b", group="0", replica="1"}', values: 0x17 1x12 }
      - { series: 'vsr_actor_oldest_effect_age{job="shop", instance="b", group="0", replica="1", effect="(step)"}', values: 0+60x30 }
    promql_expr_test:
      - expr: group by (alertname, effect) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="VsrEffectOld", effect="(step)"}', value: 1 }

  - name: events fill their space, and a backup replica finds damage
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", group="0", replica="0"}', values: 1x30 }
      - { series: 'vsr_transport_info{job="shop", instance="a", cluster="1", replica="0"}', values: 1x30 }
      - { series: 'vsr_is_primary{job="shop", instance="a", group="0", replica="0"}', values: 1x30 }
      - { series: 'vsr_actor_event_disk_usage{job="shop", instance="a", group="0", replica="0"}', values: 0.5x9 0.9x20 }
      - { series: 'vsr_actor_records_damaged{job="shop", instance="b", group="0", replica="1"}', values: 0x19 1x10 }
    promql_expr_test:
      - expr: *firing
        eval_time: 12m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - { labels: '{alertname="VsrEventSpaceNear"}', value: 1 }
          - { labels: '{alertname="VsrActorRecordsDamaged"}', value: 1 }

  - name: a volume fills up, and an erasure does not end
    interval: 5m
    input_series:
      - { series: 'vsr_actor_volume_bytes{job="shop", instance="a", group="0", replica="0"}', values: 100x300 }
      - { series: 'vsr_actor_volume_reserve_bytes{job="shop", instance="a", group="0", replica="0"}', values: 2x300 }
      - { series: 'vsr_actor_volume_free_bytes{job="shop", instance="a", group="0", replica="0"}', values: 18x5 16x5 1x290 }
      - { series: 'vsr_actor_erasure_pending{job="shop", instance="a", group="0", replica="0"}', values: 1x300 }
    promql_expr_test:
      - expr: &disk group by (alertname) (ALERTS{alertstate="firing", alertname=~"VsrVolume.*|VsrErasure.*"})
        eval_time: 25m
        exp_samples: []
      - expr: *disk
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="VsrVolumeFilling"}', value: 1 }
      - expr: *disk
        eval_time: 24h10m
        exp_samples:
          - { labels: '{alertname="VsrVolumeFilling"}', value: 1 }
          - { labels: '{alertname="VsrVolumeNearlyFull"}', value: 1 }
          - { labels: '{alertname="VsrErasureOverdue"}', value: 1 }

  - name: the token file of a gateway is deleted, and comes back
    interval: 1m
    input_series:
      - { series: 'vsr_gateway_tokens_stale{job="shop", instance="a", replica="0"}', values: 0x4 1x4 0x4 }
    promql_expr_test:
      - expr: &tokens group by (alertname) (ALERTS{alertstate="firing", alertname=~"VsrGateway.*"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="VsrGatewayTokensStale"}', value: 1 }
      - expr: *tokens
        eval_time: 12m
        exp_samples: []

  - name: an index fails until its actor changes
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", group="0", replica="0"}', values: 1x30 }
      - { series: 'vsr_transport_info{job="shop", instance="a", cluster="1", replica="0"}', values: 1x30 }
      - { series: 'vsr_is_primary{job="shop", instance="a", group="0", replica="0"}', values: 1x30 }
      - { series: 'vsr_actor_indexes_failed{job="shop", instance="a", group="0", replica="0"}', values: 0x9 1x9 0x10 }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="VsrIndexFailed"}', value: 1 }
      - expr: *firing
        eval_time: 25m
        exp_samples: []

  - name: a release cannot read an actor, loses a thread and fills a type of effect, until its rollback
    interval: 1m
    input_series:
      - { series: 'vsr_transport_info{job="shop", instance="a", cluster="1", replica="0"}', values: 1x30 }
      - { series: 'vsr_up{job="shop", instance="a", group="0", replica="0"}', values: 1x30 }
      - { series: 'vsr_is_primary{job="shop", instance="a", group="0", replica="0"}', values: 1x30 }
      - { series: 'vsr_actor_crash_culprits{job="shop", instance="a", group="0", replica="0"}', values: 0x30 }
      - { series: 'vsr_actor_unreadable_values{job="shop", instance="a", group="0", replica="0"}', values: 0x9 1x9 0x10 }
      - { series: 'vsr_actor_lost_threads{job="shop", instance="a", group="0", replica="0"}', values: 0x9 1x9 0x10 }
      - { series: 'vsr_actor_stalled_effect_types{job="shop", instance="a", group="0", replica="0"}', values: 0x9 1x9 0x10 }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="VsrUnreadableValues"}', value: 1 }
          - { labels: '{alertname="VsrCodeSetAside"}', value: 1 }
          - { labels: '{alertname="VsrEffectsStalled"}', value: 1 }
      - expr: *firing
        eval_time: 25m
        exp_samples: []

  - name: a deploy leaves workflows stuck until its rollback, and later an undo action fails
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", group="0", replica="0"}', values: 1x40 }
      - { series: 'vsr_transport_info{job="shop", instance="a", cluster="1", replica="0"}', values: 1x40 }
      - { series: 'vsr_is_primary{job="shop", instance="a", group="0", replica="0"}', values: 1x40 }
      - { series: 'vsr_workflows_stuck{job="shop", instance="a", group="0", replica="0", workflow="order"}', values: 0x9 7x9 0x20 }
      - { series: 'vsr_workflows_undo_failed{job="shop", instance="a", group="0", replica="0", workflow="order"}', values: 0x29 1x10 }
    promql_expr_test:
      - expr: group by (alertname, workflow) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples: &stuck
          - { labels: '{alertname="VsrWorkflowsStuck", workflow="order"}', value: 1 }
      - expr: *firing
        eval_time: 25m
        exp_samples: []
      - expr: group by (alertname, workflow) (ALERTS{alertstate="firing"})
        eval_time: 38m
        exp_samples: *stuck

  - name: sagas are held after a restore until their release, and a plain workflow has a possible loss
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", group="0", replica="0"}', values: 1x40 }
      - { series: 'vsr_transport_info{job="shop", instance="a", cluster="1", replica="0"}', values: 1x40 }
      - { series: 'vsr_is_primary{job="shop", instance="a", group="0", replica="0"}', values: 1x40 }
      - { series: 'vsr_sagas_held{job="shop", instance="a", group="0", replica="0"}', values: 0x9 1x9 0x20 }
      - { series: 'vsr_workflows_possible_losses{job="shop", instance="a", group="0", replica="0", workflow="order"}', values: 0x29 1x10 }
      - { series: 'vsr_actor_pauses{job="shop", instance="a", group="0", replica="0", type="cart"}', values: 0x2 1x3 0x33 }
    promql_expr_test:
      - expr: group by (alertname, type) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="VsrCodePaused", type="cart"}', value: 1 }
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - { labels: '{alertname="VsrSagasHeld"}', value: 1 }
      - expr: group by (alertname, workflow) (ALERTS{alertstate="firing"})
        eval_time: 38m
        exp_samples:
          - { labels: '{alertname="VsrWorkflowLoss", workflow="order"}', value: 1 }

  - name: a restored group has one voter, and later three and a standby, while its orders begin to fail
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", replica="0", group="0"}', values: 1x100 }
      - { series: 'vsr_transport_info{job="shop", instance="a", replica="0", cluster="1"}', values: 1x100 }
      - { series: 'vsr_voters{job="shop", instance="a", replica="0", group="0"}', values: 1x40 3x59 }
      - { series: 'vsr_learners{job="shop", instance="a", replica="0"}', values: 1x100 }
      - { series: 'vsr_workflows_completed_total{job="shop", instance="a", replica="0", workflow="order"}', values: 0+9x70 630x29 }
      - { series: 'vsr_workflows_failed_total{job="shop", instance="a", replica="0", workflow="order"}', values: 0+2x100 }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="VsrLearnerWaits"}', value: 1 }
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 95m
        exp_samples:
          - { labels: '{alertname="VsrWorkflowsFail"}', value: 1 }

  - name: a server restarts after the only backup, which was taken after an hour
    interval: 4m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", replica="0", group="0"}', values: 1x420 }
      - { series: 'vsr_transport_info{job="shop", instance="a", replica="0", cluster="1"}', values: 1x420 }
      - { series: 'vsr_last_backup_timestamp_seconds{job="shop", instance="a", replica="0"}', values: _x15 3600x3 stale }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 26h30m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 27h30m
        exp_samples:
          - { labels: '{alertname="VsrBackupOld"}', value: 1 }

  - name: the archive falls behind, and a restarted replica becomes the primary meanwhile
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", replica="0", group="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="shop", instance="a", replica="0", cluster="1"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="shop", instance="a", replica="0", group="0"}', values: 1x6 0x13 }
      - { series: 'vsr_archive_lag_seconds{job="shop", instance="a", replica="0"}', values: 0x4 70+60x6 5x8 }
      - { series: 'vsr_archive_failing{job="shop", instance="a", replica="0"}', values: 0x20 }
      - { series: 'vsr_up{job="shop", instance="b", replica="1", group="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="shop", instance="b", replica="1", cluster="1"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="shop", instance="b", replica="1", group="0"}', values: 0x7 1x12 }
      - { series: 'vsr_archive_lag_seconds{job="shop", instance="b", replica="1"}', values: 8x4 78 138 0 20+60x3 1x8 }
      - { series: 'vsr_archive_failing{job="shop", instance="b", replica="1"}', values: 0x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 7m
        exp_samples: []
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="VsrArchiveBehind", job="shop", cluster="1"}', value: 1 }
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="VsrArchiveBehind", job="shop", cluster="1"}', value: 1 }
      - expr: *firing
        eval_time: 15m
        exp_samples: []

  - name: a short delay of the archive is no alert, and wrong credentials at a backup replica are only a warning
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", replica="0", group="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="shop", instance="a", replica="0", cluster="1"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="shop", instance="a", replica="0", group="0"}', values: 1x20 }
      - { series: 'vsr_archive_lag_seconds{job="shop", instance="a", replica="0"}', values: 1x4 90 1x14 }
      - { series: 'vsr_archive_failing{job="shop", instance="a", replica="0"}', values: 0x4 1 0x14 }
      - { series: 'vsr_up{job="shop", instance="b", replica="1", group="0"}', values: 1x20 }
      - { series: 'vsr_transport_info{job="shop", instance="b", replica="1", cluster="1"}', values: 1x20 }
      - { series: 'vsr_is_primary{job="shop", instance="b", replica="1", group="0"}', values: 0x20 }
      - { series: 'vsr_archive_lag_seconds{job="shop", instance="b", replica="1"}', values: 0+60x20 }
      - { series: 'vsr_archive_failing{job="shop", instance="b", replica="1"}', values: 1x20 }
    promql_expr_test:
      - expr: *firing
        eval_time: 8m
        exp_samples: []
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="VsrArchiveFailing", job="shop", instance="b"}', value: 1 }

  - name: a primary lacks the setting of the archive, and so does a whole other cluster
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", replica="0", group="0"}', values: 1x30 }
      - { series: 'vsr_transport_info{job="shop", instance="a", replica="0", cluster="1"}', values: 1x30 }
      - { series: 'vsr_is_primary{job="shop", instance="a", replica="0", group="0"}', values: 1x30 }
      - { series: 'vsr_up{job="shop", instance="b", replica="1", group="0"}', values: 1x30 }
      - { series: 'vsr_transport_info{job="shop", instance="b", replica="1", cluster="1"}', values: 1x30 }
      - { series: 'vsr_is_primary{job="shop", instance="b", replica="1", group="0"}', values: 0x30 }
      - { series: 'vsr_archive_lag_seconds{job="shop", instance="b", replica="1"}', values: 8x14 70+60x15 }
      - { series: 'vsr_archive_failing{job="shop", instance="b", replica="1"}', values: 0x30 }
      - { series: 'vsr_up{job="shop", instance="d", replica="0", group="0"}', values: 1x30 }
      - { series: 'vsr_transport_info{job="shop", instance="d", replica="0", cluster="2"}', values: 1x30 }
      - { series: 'vsr_is_primary{job="shop", instance="d", replica="0", group="0"}', values: 1x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="VsrArchiveFailing", job="shop", instance="a"}', value: 1 }
      - expr: *firing
        eval_time: 19m
        exp_samples:
          - { labels: '{alertname="VsrArchiveFailing", job="shop", instance="a"}', value: 1 }
          - { labels: '{alertname="VsrArchiveBehind", job="shop", cluster="1"}', value: 1 }

  - name: a proof finds damage in the archive
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", replica="0", group="0"}', values: 1x10 }
      - { series: 'vsr_transport_info{job="shop", instance="a", replica="0", cluster="1"}', values: 1x10 }
      - { series: 'vsr_archive_damaged{job="shop", instance="a", replica="0"}', values: 0x4 1x5 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="VsrArchiveDamaged", job="shop", instance="a"}', value: 1 }

  - name: an idle archive replaces backups, and only one replica knows its last proof, of the first hour
    interval: 4m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", replica="0", group="0"}', values: 1x780 }
      - { series: 'vsr_transport_info{job="shop", instance="a", replica="0", cluster="1"}', values: 1x780 }
      - { series: 'vsr_is_primary{job="shop", instance="a", replica="0", group="0"}', values: 1x780 }
      - { series: 'vsr_archive_lag_seconds{job="shop", instance="a", replica="0"}', values: 0x780 }
      - { series: 'vsr_archive_failing{job="shop", instance="a", replica="0"}', values: 0x780 }
      - { series: 'vsr_archive_restorable_timestamp_seconds{job="shop", instance="a", replica="0"}', values: 60x780 }
      - { series: 'vsr_archive_proof_timestamp_seconds{job="shop", instance="a", replica="0"}', values: 0x14 3600x765 }
      - { series: 'vsr_up{job="shop", instance="b", replica="1", group="0"}', values: 1x780 }
      - { series: 'vsr_transport_info{job="shop", instance="b", replica="1", cluster="1"}', values: 1x780 }
      - { series: 'vsr_is_primary{job="shop", instance="b", replica="1", group="0"}', values: 0x780 }
      - { series: 'vsr_archive_lag_seconds{job="shop", instance="b", replica="1"}', values: 0x780 }
      - { series: 'vsr_archive_failing{job="shop", instance="b", replica="1"}', values: 0x780 }
      - { series: 'vsr_archive_restorable_timestamp_seconds{job="shop", instance="b", replica="1"}', values: 60x780 }
      - { series: 'vsr_archive_proof_timestamp_seconds{job="shop", instance="b", replica="1"}', values: 0x780 }
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: []
      - expr: *firing
        eval_time: 28h
        exp_samples: []
      - expr: *firing
        eval_time: 49h30m
        exp_samples: []
      - expr: *firing
        eval_time: 50h30m
        exp_samples:
          - { labels: '{alertname="VsrArchiveUnproved", job="shop", cluster="1"}', value: 1 }

  - name: a busy archive replaces backups until 26 hours after its end
    interval: 4m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", replica="0", group="0"}', values: 1x440 }
      - { series: 'vsr_transport_info{job="shop", instance="a", replica="0", cluster="1"}', values: 1x440 }
      - { series: 'vsr_is_primary{job="shop", instance="a", replica="0", group="0"}', values: 1x440 }
      - { series: 'vsr_archive_lag_seconds{job="shop", instance="a", replica="0"}', values: 1x29 240+240x410 }
      - { series: 'vsr_archive_failing{job="shop", instance="a", replica="0"}', values: 0x440 }
      - { series: 'vsr_archive_restorable_timestamp_seconds{job="shop", instance="a", replica="0"}', values: 0+240x29 7200x410 }
      - { series: 'vsr_archive_proof_timestamp_seconds{job="shop", instance="a", replica="0"}', values: 60x440 }
    promql_expr_test:
      - expr: *firing
        eval_time: 1h
        exp_samples: []
      - expr: *firing
        eval_time: 27h30m
        exp_samples:
          - { labels: '{alertname="VsrArchiveBehind", job="shop", cluster="1"}', value: 1 }
      - expr: *firing
        eval_time: 28h30m
        exp_samples:
          - { labels: '{alertname="VsrArchiveBehind", job="shop", cluster="1"}', value: 1 }
          - { labels: '{alertname="VsrBackupOld", job="shop", cluster="1"}', value: 1 }

  - name: an archive that has nothing replaces no backup
    interval: 4m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", replica="0", group="0"}', values: 1x420 }
      - { series: 'vsr_transport_info{job="shop", instance="a", replica="0", cluster="1"}', values: 1x420 }
      - { series: 'vsr_is_primary{job="shop", instance="a", replica="0", group="0"}', values: 1x420 }
      - { series: 'vsr_archive_lag_seconds{job="shop", instance="a", replica="0"}', values: 0x420 }
      - { series: 'vsr_archive_failing{job="shop", instance="a", replica="0"}', values: 0x420 }
      - { series: 'vsr_archive_restorable_timestamp_seconds{job="shop", instance="a", replica="0"}', values: 0x420 }
      - { series: 'vsr_archive_proof_timestamp_seconds{job="shop", instance="a", replica="0"}', values: 0x420 }
    promql_expr_test:
      - expr: *firing
        eval_time: 25h
        exp_samples: []
      - expr: *firing
        eval_time: 27h
        exp_samples:
          - { labels: '{alertname="VsrBackupOld", job="shop", cluster="1"}', value: 1 }

  - name: a time that has jumped ahead is reported, and that of an idle group is not
    interval: 1m
    input_series:
      - { series: 'vsr_up{job="shop", instance="a", replica="0", group="0"}', values: 1x30 }
      - { series: 'vsr_up{job="shop", instance="b", replica="0", group="0"}', values: 1x30 }
      - { series: 'vsr_transport_info{job="shop", instance="a", replica="0", cluster="1"}', values: 1x30 }
      - { series: 'vsr_transport_info{job="shop", instance="b", replica="0", cluster="2"}', values: 1x30 }
      - { series: 'vsr_replicated_unix_time{job="shop", instance="a", replica="0", group="0"}', values: 0+60x9 86400+60x20 }
      - { series: 'vsr_replicated_unix_time{job="shop", instance="b", replica="0", group="0"}', values: 0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="VsrTimeAhead", job="shop", cluster="1"}', value: 1 }
