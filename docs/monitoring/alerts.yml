# Alert rules for Prometheus. Scrape all replicas of a cluster in the same job; several clusters may share one.
# If they have the same cluster id, give their targets different labels `namespace`. Each summary starts with that
# label, or else with the job.
# docs/runbooks.md has a runbook for each alert. alerts.test.yml tests every rule.
groups:
  - name: vsr
    rules:
      # The cluster of each target. Only the transport's metrics have that label, and older releases
      # lack vsr_transport_info.
      - record: vsr:instance_cluster
        expr: >
          topk by (job, namespace, instance) (1, group by (job, namespace, instance, cluster) (vsr_transport_info or vsr_transport_connected))
          or on (job, namespace, instance) group by (job, namespace, instance, cluster) (vsr_up)

      # Replicas that are down export nothing, so the other rules do not fire. A cluster is remembered for
      # a day: silence this alert when you retire one. The last line also covers a cluster that was never
      # scraped, if the job has "vsr" in its name.
      - alert: VsrAllReplicasDown
        expr: >
          (group by (job, namespace, cluster) (last_over_time(vsr:instance_cluster[1d])) unless group by (job, namespace, cluster) (vsr:instance_cluster))
          or on (job, namespace) max by (job, namespace) (up{job=~".*vsr.*"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: No replica of cluster {{ $labels.cluster }} can be scraped"
          description: All its processes are down, or Prometheus cannot reach their admin ports.

      - alert: VsrNoMetrics
        expr: absent(vsr_up)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Prometheus has no metrics of any replica
          description: All replicas are down, or none is scraped.

      - alert: VsrNoPrimary
        expr: sum by (job, namespace, cluster, group) (vsr_is_primary * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Group {{ $labels.group }} has no primary"
          description: Writes and most reads are blocked. A majority of the replicas must be up and able to reach each other.

      # Groups of one or two voters never tolerate a failure.
      - alert: VsrNoFaultTolerance
        expr: min by (job, namespace, cluster, group) ((vsr_tolerated_failures and vsr_voters >= 3) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The next failure can stop group {{ $labels.group }}"
          description: A voter is down, or two voters cannot reach each other. The command `members list` and /status name them.

      # A group of three voters may keep one learner at another site.
      - alert: VsrLearnerWaits
        expr: max by (job, namespace, cluster) (((vsr_learners > 0 and on (job, namespace, instance) vsr_voters < 3) or vsr_learners > 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster)
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Cluster {{ $labels.cluster }} has learners that were not promoted"
          description: A learner does not vote, so the group survives fewer failures than it seems. Run `members promote`.

      # The primary's lag counts, because a backup replica learns of its writes only within 10 s. The second line is
      # for a group without a primary, or whose primary lacks the setting.
      - record: vsr:archive_lag
        expr: >
          max by (job, namespace, cluster) ((vsr_archive_lag_seconds and on (job, namespace, instance) vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster)
          or min by (job, namespace, cluster) (vsr_archive_lag_seconds * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster)

      - record: vsr:archive_end
        expr: max by (job, namespace, cluster) (vsr_archive_restorable_timestamp_seconds * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 0

      # The last operation of an idle group is old, although its archive is current.
      - record: vsr:archived_until
        expr: (time() + (vsr:archive_lag == 0) and vsr:archive_end) or vsr:archive_end

      # A replica that has restarted counts its lag from 0 again. The range bridges that, if it becomes the primary.
      - alert: VsrArchiveBehind
        expr: max_over_time(vsr:archive_lag[2m]) > 60
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The archive of cluster {{ $labels.cluster }} is {{ $value | humanizeDuration }} behind"
          description: A disaster would lose the writes of that time. With archive-before-effects, effects and steps wait. The primary's log and /status give the cause.

      # The second part finds a replica without the setting, in a cluster that has an archive.
      - alert: VsrArchiveFailing
        expr: >
          vsr_archive_failing == 1
          or (group by (job, namespace, instance, replica) (vsr_up == 1) unless on (job, namespace, instance) vsr_archive_failing)
          and on (job, namespace, instance) (vsr:instance_cluster and on (job, namespace, cluster) vsr:archive_lag)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Replica {{ $labels.replica }} cannot write the archive"
          description: Its log and /status give the cause, such as wrong credentials. If /status shows no archive, the replica lacks the setting.

      # The gauge is 0 before the first proof, which follows the first base.
      - alert: VsrArchiveUnproved
        expr: >
          time() - max by (job, namespace, cluster) (vsr_archive_proof_timestamp_seconds * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 2 * 86400
          and vsr:archive_end
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The archive of cluster {{ $labels.cluster }} has not been read back for two days"
          description: A restore may fail, and nothing is pruned. Run `archive verify`, and read the primary's log.

      - alert: VsrArchiveDamaged
        expr: vsr_archive_damaged == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Replica {{ $labels.replica }} has found a damaged or missing object in the archive"
          description: Some moments cannot be restored. The command `archive verify` names the objects. Check that no lifecycle rule or script deletes them.

      # A restarted server has forgotten its last backup, so Prometheus remembers it.
      - record: vsr:last_backup
        expr: max by (job, namespace, cluster) (vsr_last_backup_timestamp_seconds * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster)

      # A new cluster has the same time for its first backup. An archive counts as a backup.
      - alert: VsrBackupOld
        expr: >
          group by (job, namespace, cluster) (vsr:instance_cluster)
          and group by (job, namespace, cluster) (last_over_time(vsr:instance_cluster[1d] offset 26h))
          unless time() - max_over_time(vsr:last_backup[26h]) < 26 * 3600
          unless time() - max_over_time(vsr:archived_until[26h]) < 26 * 3600
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Cluster {{ $labels.cluster }} has had neither a current archive nor a backup file for 26 hours"
          description: A disaster would lose everything since then. Set up or repair the archive, or read the output of the backup job.

      - alert: VsrWorkflowsFail
        expr: >
          sum by (job, namespace, cluster, workflow) (increase(vsr_workflows_failed_total[15m]) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) >= 10
          > sum by (job, namespace, cluster, workflow) (increase(vsr_workflows_completed_total[15m]) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Most workflows of the type {{ $labels.workflow }} fail"
          description: The command `workflows list --status failed` names them, and `workflows show` has the error of each.

      - alert: VsrLinkMissing
        expr: max by (job, namespace, cluster, group, link) (vsr_link_missing * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The link {{ $labels.link }} of group {{ $labels.group }} is missing"
          description: Both replicas reach the primary, but not each other. Check their addresses with the command `members list`, and the firewall between them.

      - alert: VsrReplicaNotReady
        expr: vsr_ready == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Replica {{ $labels.replica }} of group {{ $labels.group }} is not ready"
          description: /readyz on its admin port gives the reason. The group may tolerate fewer failures until the replica is ready.

      # A stopped replica reports all its peers as down, so it is excluded.
      - alert: VsrReplicaGone
        expr: vsr_peer_up == 0 and ignoring (peer) vsr_up == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Replica {{ $labels.peer }} of group {{ $labels.group }} is unreachable"
          description: Its process, machine or network is down. If its disk is lost, replace the replica as described in docs/operations.md.

      - alert: VsrStorageWaitsForRoom
        expr: vsr_storage_stalled == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The storage of replica {{ $labels.replica }} of group {{ $labels.group }} is stalled"
          description: It is out of disk space, memory or file descriptors. Free the resource, and the replica resumes automatically.

      - alert: VsrBackupBehind
        expr: vsr_op_number - ignoring (peer) group_right vsr_peer_acknowledged_number > 10000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Backup replica {{ $labels.peer }} of group {{ $labels.group }} is lagging behind the primary"
          description: Its disk, CPU or network is slower than those of the other replicas. This alert is not about backup files.

      - alert: VsrCatchUpSlow
        expr: vsr_catch_up_bytes > vsr_catch_up_limit_bytes / 2
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: A replica of group {{ $labels.group }} has used half of the log that {{ $labels.instance }} can keep for it"
          description: If it uses all, its transfer starts again. Reduce the writes until it has caught up.

      - alert: VsrCatchUpRestarted
        expr: increase(vsr_catch_ups_abandoned_total[30m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: A replica of group {{ $labels.group }} cannot catch up with {{ $labels.instance }}"
          description: Clients write faster than it receives data. Give it a faster link or disk, or reduce the writes until it has caught up.

      - alert: VsrUnsteady
        expr: sum by (job, namespace, cluster, group) (increase(vsr_view_changes_total[10m]) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 15
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Group {{ $labels.group }} has frequent view changes"
          description: Heartbeats arrive too late. Check for CPU saturation, slow disks and packet loss, or raise --heartbeat-timeout.

      # The gauge has the time of the last operation, which is never ahead of the group's time.
      - alert: VsrTimeAhead
        expr: max by (job, namespace, cluster, group) (vsr_replicated_unix_time * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) - time() > 300
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The time of group {{ $labels.group }} is {{ $value | humanizeDuration }} ahead"
          description: Timers for a date fire early. Correct the clocks of the replicas, or that of Prometheus.

      # The operations in flight, divided by the rate of commits, are the time that one takes to commit, even if none
      # does. The histogram covers forwarded requests, which wait before they reach the primary's log.
      - alert: VsrCommitsSlow
        expr: >
          (vsr_op_number - vsr_commit_number > rate(vsr_operations_committed_total[2m]) and vsr_is_primary == 1)
          or histogram_quantile(0.5, rate(vsr_request_duration_seconds_bucket[2m])) > 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Writes of group {{ $labels.group }} take more than a second to commit at replica {{ $labels.replica }}"
          description: If the primary's own network or machine is slow, move its role with the command `members lead`.

      - alert: VsrStatesDiffer
        expr: increase(vsr_digests_differ_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The state machines of group {{ $labels.group }} have diverged"
          description: The code is not deterministic, or the replicas run different versions of it. Do not restart them before you know which one is right.

      - alert: VsrLogsLost
        expr: increase(vsr_memory_losses_proven_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Group {{ $labels.group }} has lost too many logs to continue"
          description: Force a survivor, or restore the archive or a backup, as described in docs/recovery.md.

      - alert: VsrReplicasRefuseEachOther
        expr: increase(vsr_transport_refusals_total[10m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Replica {{ $labels.replica }} and a peer refuse to connect ({{ $labels.reason }})"
          description: The logs of both replicas name the setting that differs.

      - alert: VsrCertificateUnusable
        expr: vsr_transport_certificate_renewal_failing == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Replica {{ $labels.replica }} refuses its new peer certificate files"
          description: The current certificate stays in use until it expires. The replica's log gives the cause.

      # Lower the thresholds if your certificates are renewed later than 14 days before they expire.
      - alert: VsrCertificateExpiresSoon
        expr: vsr_transport_certificate_seconds_until_expiry < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The peer certificate ({{ $labels.certificate }}) of replica {{ $labels.replica }} expires within 14 days"
          description: Renew it as described in docs/security.md. Remove a CA that is no longer used from the CA file.

      - alert: VsrCertificateExpiring
        expr: vsr_transport_certificate_seconds_until_expiry < 86400
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The peer certificate ({{ $labels.certificate }}) of replica {{ $labels.replica }} expires within a day, or has expired"
          description: With an expired certificate, a replica cannot reconnect to its peers. Renew it as described in docs/security.md.

      # The same for the client port, the admin port and the gateway. Their metrics start with the binary's name,
      # and the label `source` keeps that start: `bank`, or `bank_http` for the gateway.
      - alert: VsrClientPortCertificateUnusable
        expr: >-
          label_replace(
            {__name__=~".+_certificate_renewal_failing", __name__!="vsr_transport_certificate_renewal_failing", replica!=""},
            "source", "$1", "__name__", "(.+)_certificate_.+"
          ) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Replica {{ $labels.replica }} refuses the new certificate files of its client port, admin port or gateway"
          description: The current certificate stays in use until it expires. The replica's log gives the cause.

      - alert: VsrClientPortCertificateExpiresSoon
        expr: >-
          label_replace(
            {__name__=~".+_certificate_seconds_until_expiry", __name__!="vsr_transport_certificate_seconds_until_expiry", replica!=""},
            "source", "$1", "__name__", "(.+)_certificate_.+"
          ) < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The certificate for clients ({{ $labels.certificate }}) of replica {{ $labels.replica }} expires within 14 days"
          description: Renew it as described in docs/security.md. Remove a CA that is no longer used from the CA file.

      - alert: VsrClientPortCertificateExpiring
        expr: >-
          label_replace(
            {__name__=~".+_certificate_seconds_until_expiry", __name__!="vsr_transport_certificate_seconds_until_expiry", replica!=""},
            "source", "$1", "__name__", "(.+)_certificate_.+"
          ) < 86400
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The certificate for clients ({{ $labels.certificate }}) of replica {{ $labels.replica }} expires within a day, or has expired"
          description: Clients reject an expired certificate. Renew it as described in docs/security.md.

      # Durable actors. Only the primary counts, because a replica that is cut off reports an old state.
      - alert: VsrDeadLetters
        expr: max by (job, namespace, cluster, group) ((vsr_actor_dead_letters and vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Group {{ $labels.group }} has {{ $value }} dead letters"
          description: Messages to actors have failed. The command `dead-letters list` shows why. Retry or discard them.

      - alert: VsrDeliveriesPaused
        expr: max by (job, namespace, cluster, group) ((vsr_actor_deliveries_paused and vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Group {{ $labels.group }} holds back queued messages and timers"
          description: Its primary runs with --hold-deliveries, or it has more than dead_letters_max dead letters. Restart without the flag, retry or discard the dead letters, or raise the limit with the command `actors limits`.

      - alert: VsrEffectsFailed
        expr: max by (job, namespace, cluster, group) ((vsr_actor_failed_effects and vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Group {{ $labels.group }} has {{ $value }} failed effects"
          description: They were given up. The command `effects list` shows why. Retry or discard them.

      - alert: VsrEffectOld
        expr: max by (job, namespace, cluster, group, effect) ((vsr_actor_oldest_effect_age and ignoring (effect) vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 900
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: An effect {{ $labels.effect }} of group {{ $labels.group }} has had no result for {{ $value | humanizeDuration }}"
          description: Its receiver may be down or too slow, or the type is held. The command `effects list --failing` shows the errors. If only the primary cannot reach the receiver, run `members lead`.

      - alert: VsrActorLimitNear
        expr: max by (job, namespace, cluster, group, limit) ((vsr_actor_limit_usage and ignoring (limit) vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 0.8
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Group {{ $labels.group }} uses {{ $value | humanizePercentage }} of {{ $labels.limit }}"
          description: At the limit, calls are refused or messages wait. Remove the cause, or raise the limit with the command `actors limits`.

      - alert: VsrEventSpaceNear
        expr: max by (job, namespace, cluster, group) ((vsr_actor_event_disk_usage and vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The events of group {{ $labels.group }} use {{ $value | humanizePercentage }} of event_disk_bytes_max"
          description: At the limit, events are dropped before their retention ends. Raise it, or lower event_retention, with the command `actors limits`.

      - alert: VsrActorRecordsDamaged
        expr: vsr_actor_records_damaged == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Replica {{ $labels.replica }} of group {{ $labels.group }} has damaged actors on its disk"
          description: No call has needed them yet, but this replica can give no backup and repair no other. Check the disk, and replace the replica's storage.

      - alert: VsrVolumeFilling
        expr: vsr_actor_volume_free_bytes < vsr_actor_volume_reserve_bytes + 0.15 * vsr_actor_volume_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The volume of replica {{ $labels.replica }} of group {{ $labels.group }} is filling up"
          description: Enlarge it, shorten the retentions, or delete actors. Once no majority has its reserve, new work is refused.

      - alert: VsrVolumeNearlyFull
        expr: vsr_actor_volume_free_bytes < vsr_actor_volume_reserve_bytes
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The volume of replica {{ $labels.replica }} of group {{ $labels.group }} is below its reserve"
          description: Unless a reachable majority has room, new work is refused. Enlarge the volume, or delete actors.

      - alert: VsrErasureOverdue
        expr: vsr_actor_erasure_pending == 1
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Replica {{ $labels.replica }} of group {{ $labels.group }} has not finished an erasure for a day"
          description: Its files may still have deleted actors. Look for errors of the disk in its log, and for a backup that does not end.

      - alert: VsrGatewayTokensStale
        expr: vsr_gateway_tokens_stale == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: The gateway of replica {{ $labels.replica }} cannot use its token file"
          description: The earlier tokens stay valid, also those that were to be revoked. The log says what is wrong with the file.

      - alert: VsrWorkflowsStuck
        expr: max by (job, namespace, cluster, group, workflow) ((vsr_workflows_stuck + vsr_workflows_undo_failed and ignoring (workflow) vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: {{ $value }} workflows of type {{ $labels.workflow }} in group {{ $labels.group }} need an operator"
          description: A saga asks a question, code no longer matches its journal, or an undo action has failed. The command `workflows attention` lists them, and `workflows show` has a question's step, input, key and answers.

      - alert: VsrWorkflowLoss
        expr: max by (job, namespace, cluster, group, workflow) ((vsr_workflows_possible_losses and ignoring (workflow) vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: {{ $value }} workflows of type {{ $labels.workflow }} in group {{ $labels.group }} have met a bug, left a signal unread, or may have left work half done"
          description: The command `workflows attention` lists them with their reasons. Compare each with its receivers, and then run `workflows resolve`.

      - alert: VsrSagasHeld
        expr: max by (job, namespace, cluster, group) ((vsr_sagas_held and vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Group {{ $labels.group }} holds its sagas after a restore or a force"
          description: Run the command `recovery`, and take the steps that it lists.

      - alert: VsrCodePaused
        expr: max by (job, namespace, cluster, group, type) ((vsr_actor_pauses and ignoring (type) vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Group {{ $labels.group }} has paused code of the actor type {{ $labels.type }}"
          description: It has hung or crashed several times, and `actors list` names it. Deploy a fix, or remove the cause and run `actors resume`.

      - alert: VsrIndexFailed
        expr: max by (job, namespace, cluster, group) ((vsr_actor_indexes_failed and vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: An index of group {{ $labels.group }} cannot be read"
          description: Its code has failed for an actor. The command `actors indexes` shows the index, and `actors find` names the actor.

      - alert: VsrUnreadableValues
        expr: max by (job, namespace, cluster, group) (vsr_actor_unreadable_values * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: A replica of group {{ $labels.group }} cannot read a stored value"
          description: Its messages fail, and no new version becomes active. The command `actors list` names it.

      - alert: VsrCodeSetAside
        expr: max by (job, namespace, cluster, group) ((vsr_actor_lost_threads + vsr_actor_crash_culprits) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Code of group {{ $labels.group }} hangs or has ended processes"
          description: The log names the actor. Deploy a fix, and retry what has failed.

      - alert: VsrEffectsStalled
        expr: max by (job, namespace, cluster, group) (vsr_actor_stalled_effect_types * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: A type of effect in group {{ $labels.group }} is full, and none ends"
          description: The log names the type. If its function calls an actor that requests the same type, raise effects_max.

      - alert: VsrEffectsHeld
        expr: max by (job, namespace, cluster, group) ((vsr_actor_effects_held and vsr_is_primary == 1) * on (job, namespace, instance) group_left (cluster) vsr:instance_cluster) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ or $labels.namespace $labels.job }}: Group {{ $labels.group }} runs no effects"
          description: After a restore or a force, run the command `recovery`. If an operator has held them, check `effects list`, then run `effects resume`.
