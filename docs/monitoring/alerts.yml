# Alert rules for Prometheus. Scrape all replicas of a cluster in the same job; several clusters may share one.
# docs/operations.md says what to do when a replica is not ready. alerts.test.yml tests every rule.
groups:
  - name: vsr
    rules:
      # The cluster of each target. Only the transport's metrics have that label, and older releases lack the first of these two.
      - record: vsr:instance_cluster
        expr: >
          topk by (job, instance) (1, group by (job, instance, cluster) (vsr_transport_info or vsr_transport_connected))
          or on (job, instance) group by (job, instance, cluster) (vsr_up)

      # Replicas that are down export nothing, so the other rules are silent. A cluster is remembered for a day: silence this alert when you
      # retire one. The last line needs no memory, and works if the job has "vsr" in its name.
      - alert: VsrAllReplicasDown
        expr: >
          (group by (job, cluster) (last_over_time(vsr:instance_cluster[1d])) unless group by (job, cluster) (vsr:instance_cluster))
          or on (job) max by (job) (up{job=~".*vsr.*"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No replica of cluster {{ $labels.cluster }} in job {{ $labels.job }} can be scraped
          description: All its processes are down, or Prometheus cannot reach their admin ports.

      - alert: VsrNoMetrics
        expr: absent(vsr_up)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Prometheus has no metrics of any replica
          description: All replicas are down, or none is scraped.

      - alert: VsrNoPrimary
        expr: sum by (job, cluster, group) (vsr_is_primary * on (job, instance) group_left (cluster) vsr:instance_cluster) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: Group {{ $labels.group }} has no primary
          description: Nothing is written, and most reads wait. A majority of the replicas must be up and reach each other.

      # Groups of one or two voters never tolerate a failure.
      - alert: VsrNoFaultTolerance
        expr: min by (job, cluster, group) ((vsr_tolerated_failures and vsr_voters >= 3) * on (job, instance) group_left (cluster) vsr:instance_cluster) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The next failure can stop group {{ $labels.group }}
          description: A voter is down, or two voters cannot reach each other. VSR.MEMBERS and /status name them.

      - alert: VsrLinkMissing
        expr: max by (job, cluster, group, link) (vsr_link_missing * on (job, instance) group_left (cluster) vsr:instance_cluster) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The link {{ $labels.link }} of group {{ $labels.group }} is missing
          description: Both replicas reach the primary, but not each other. Check their addresses in VSR.MEMBERS, and the firewall between them.

      - alert: VsrReplicaNotReady
        expr: vsr_ready == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Replica {{ $labels.replica }} of group {{ $labels.group }} is not ready
          description: Ask its admin port why, at /readyz. The group can bear fewer losses until it is.

      # A replica that has ended hears nobody.
      - alert: VsrReplicaGone
        expr: vsr_peer_up == 0 and ignoring (peer) vsr_up == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Replica {{ $labels.peer }} of group {{ $labels.group }} is not heard
          description: Its process, its machine or the way to it is gone. If its disk is lost, replace it as docs/operations.md says.

      - alert: VsrStorageWaitsForRoom
        expr: vsr_storage_stalled == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: The storage of replica {{ $labels.replica }} of group {{ $labels.group }} waits for room
          description: Make room on its disk. It goes on by itself.

      - alert: VsrBackupBehind
        expr: vsr_op_number - ignoring (peer) group_right vsr_peer_acknowledged_number > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Replica {{ $labels.peer }} of group {{ $labels.group }} does not keep up
          description: Its disk, its processor or its network is slower than those of the others.

      - alert: VsrUnsteady
        expr: sum by (job, cluster, group) (increase(vsr_view_changes_total[10m]) * on (job, instance) group_left (cluster) vsr:instance_cluster) > 15
        labels: { severity: warning }
        annotations:
          summary: Group {{ $labels.group }} changes its primary again and again
          description: Heartbeats come too late. Look for busy processors, slow disks and lost packets, or raise --heartbeat-timeout.

      - alert: VsrStatesDiffer
        expr: increase(vsr_digests_differ_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: The state machines of group {{ $labels.group }} have come to different states
          description: The code is not deterministic, or the replicas run different versions of it. Do not restart them before you know which one is right.

      - alert: VsrLogsLost
        expr: increase(vsr_memory_losses_proven_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: Group {{ $labels.group }} has lost too many logs to go on
          description: See "A majority is gone" in docs/operations.md.

      - alert: VsrReplicasRefuseEachOther
        expr: increase(vsr_transport_refusals_total[10m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Replica {{ $labels.replica }} and another one do not talk to each other ({{ $labels.reason }})
          description: The log of both says which setting differs.

      - alert: VsrCertificateUnusable
        expr: vsr_transport_certificate_renewal_failing == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Replica {{ $labels.replica }} refuses its new peer certificate files
          description: The current certificate stays in use until it expires. The log says what is wrong with the files.

      # Lower the thresholds if your certificates are renewed later than 14 days before they expire.
      - alert: VsrCertificateExpiresSoon
        expr: vsr_transport_certificate_seconds_until_expiry < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: The peer certificate ({{ $labels.certificate }}) of replica {{ $labels.replica }} expires within 14 days
          description: Renew it as docs/security.md says. Remove a CA that is no longer used from the CA file.

      - alert: VsrCertificateExpiring
        expr: vsr_transport_certificate_seconds_until_expiry < 86400
        labels: { severity: critical }
        annotations:
          summary: The peer certificate ({{ $labels.certificate }}) of replica {{ $labels.replica }} expires within a day, or has expired
          description: With an expired certificate, a replica cannot reconnect to its peers. Renew it as docs/security.md says.

      # The same for the client and admin ports of vsr-kv.
      - alert: VsrClientPortCertificateUnusable
        expr: vsr_kv_certificate_renewal_failing == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: Replica {{ $labels.replica }} refuses the new certificate files of its client and admin ports
          description: The current certificate stays in use until it expires. The log says what is wrong with the files.

      - alert: VsrClientPortCertificateExpiresSoon
        expr: vsr_kv_certificate_seconds_until_expiry < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: The client port certificate ({{ $labels.certificate }}) of replica {{ $labels.replica }} expires within 14 days
          description: Renew it as docs/security.md says. Remove a CA that is no longer used from the CA file.

      - alert: VsrClientPortCertificateExpiring
        expr: vsr_kv_certificate_seconds_until_expiry < 86400
        labels: { severity: critical }
        annotations:
          summary: The client port certificate ({{ $labels.certificate }}) of replica {{ $labels.replica }} expires within a day, or has expired
          description: Clients reject an expired certificate. Renew it as docs/security.md says.
