# Alarms for Prometheus. docs/operations.md says what to do when a replica is not ready.
groups:
  - name: vsr
    rules:
      - alert: VsrNoPrimary
        expr: sum by (group) (vsr_is_primary) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: Group {{ $labels.group }} has no primary
          description: Nothing is written, and most reads wait. A majority of the replicas must be up and reach each other.

      # Groups of one or two voters never tolerate a failure.
      - alert: VsrNoFaultTolerance
        expr: min by (group) (vsr_tolerated_failures and vsr_voters >= 3) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The next failure can stop group {{ $labels.group }}
          description: A voter is down, or two voters cannot reach each other. VSR.MEMBERS and /status name them.

      - alert: VsrLinkMissing
        expr: max by (group, link) (vsr_link_missing) == 1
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

      - alert: VsrReplicaGone
        expr: vsr_peer_up == 0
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
        expr: vsr_op_number - on (group, replica) group_right vsr_peer_acknowledged_number > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Replica {{ $labels.peer }} of group {{ $labels.group }} does not keep up
          description: Its disk, its processor or its network is slower than those of the others.

      - alert: VsrUnsteady
        expr: sum by (group) (increase(vsr_view_changes_total[10m])) > 15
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
        expr: increase(vsr_transport_certificates_unusable_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: The new certificate of replica {{ $labels.replica }} cannot be used
          description: The former one stays until it expires. The log says what is wrong with the files.
