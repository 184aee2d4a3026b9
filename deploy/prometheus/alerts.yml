# Alert rules for Meridian. docs/operation/monitoring.md explains how to load them, and links to the remedies.
# alerts.test.yml contains a test case for each rule.
#
# The labels `region` and `node` come from Meridian. MeridianNodeDown needs a scrape job with the name `meridian`,
# and MeridianWitnessDown one with the name `meridian-witness`.
#
# Rules with `offset 1h` report an increase for an hour. After an outage, they compare with the last sample of the past week.
# Without such a sample they compare with 0, so a new Prometheus reports old events for its first hour. `min_over_time` covers
# a count that fell and rose again.
groups:
  - name: meridian-nodes
    rules:
      - alert: MeridianNodeDown
        expr: up{job="meridian"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          action: Start the node. If it exits again, the last lines of its log give the cause.
      - alert: MeridianNodeSealed
        expr: meridian_sealed == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} in {{ $labels.region }} is sealed and refuses all requests"
          action: Run `meridian node unseal` on the node. If root.key is missing, put it back and restart the node.
      - alert: MeridianNodeCutOff
        expr: meridian_raft_quorum == 0 and on (region) max by (region) (meridian_raft_quorum) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} in {{ $labels.region }} cannot reach its leader"
          action: Repair the network between the nodes. Until then, clients retry on other nodes.
      - alert: MeridianAuditTrailNotWritable
        expr: meridian_audit_writable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} in {{ $labels.region }} cannot write its audit trail and refuses requests"
          action: Free some disk space. The node recovers without a restart.
      - alert: MeridianAuditShippingFails
        expr: increase(meridian_audit_shipping_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} in {{ $labels.region }} cannot copy its audit trail to the bucket"
          action: Find the cause in the log, and repair the bucket or its credentials. Once the trail is full, the node drops its oldest files, even if they haven't been shipped.
      - alert: MeridianSecretsNotLocked
        expr: meridian_secret_memory_bytes{locked="false"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} in {{ $labels.region }} may write secrets to swap"
          action: Raise the process's RLIMIT_MEMLOCK and restart it, or disable swap.
      - alert: MeridianNodeLost
        expr: meridian_raft_member_last_contact_seconds > 30 and on (region, node) meridian_raft_quorum == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} in {{ $labels.region }} has not responded to its leader for {{ $value | humanizeDuration }}"
          action: Start the node, or repair its network. The Region keeps working as long as a majority of its nodes are up.
      - alert: MeridianNodeBehind
        expr: meridian_raft_member_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} in {{ $labels.region }} is {{ $value | humanize }} entries behind its leader"
          action: Check the node for a slow disk or network.
      - alert: MeridianNodeDiverged
        expr: meridian_raft_member_diverged > 0
        labels: {severity: critical}
        annotations:
          summary: "The data on node {{ $labels.member }} in {{ $labels.region }} differs from the other nodes"
          action: Do not delete its data, which may be the only copy of some changes. Follow "A node has diverged" in the troubleshooting guide.
      - alert: MeridianClockWrong
        expr: abs(meridian_clock_ahead_seconds) > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clock on node {{ $labels.member }} in {{ $labels.region }} is off by {{ $value | humanizeDuration }}"
          action: Repair time synchronization on the node.
      - alert: MeridianDiskSpaceLow
        expr: meridian_disk_free_bytes / meridian_disk_total_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} in {{ $labels.region }} has only {{ $value | humanizePercentage }} of its disk free"
          action: Free some space or enlarge the disk before the node starts refusing changes.
      - alert: MeridianRequestPanicked
        expr: increase(meridian_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A request caused a panic on {{ $labels.instance }}"
          action: This is a bug. Report it with the log lines around "panicked".

  - name: meridian-gateways
    rules:
      - alert: MeridianGatewayFailsRequests
        expr: increase(meridian_gateway_unanswered_requests_total[2m]) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "The gateway {{ $labels.instance }} fails requests because no node answers them"
          action: Read the gateway's log, which names each node that it can't use and the reason.
      - alert: MeridianGatewayNotReady
        expr: max without (node) (meridian_gateway_node_ready) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The gateway {{ $labels.instance }} has no ready node in any Region"
          action: Read the gateway's log. If the nodes are healthy, check DNS, the network, --ca and api.trusted_gateways.
      - alert: MeridianGatewayNodeNotReady
        expr: meridian_gateway_node_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} is not ready for requests from the gateway {{ $labels.instance }}"
          action: Run `meridian status`. If the node is healthy, the gateway's log says why it can't use the node.
      - alert: MeridianGatewayCertificateExpires
        expr: (meridian_gateway_certificate_expiry_timestamp_seconds > 0) - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of the gateway {{ $labels.instance }} expires within 30 days, or has expired"
          action: Renew it, copy the files to the gateway, and send it SIGHUP.

  - name: meridian-certificates
    rules:
      - alert: MeridianCertificateExpiresSoon
        expr: meridian_certificate_expires_in_seconds < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate `{{ $labels.certificate }}` on node {{ $labels.node }} in {{ $labels.region }} expires in {{ $value | humanizeDuration }}"
          action: Run `meridian deployment renew-certificates`, copy the files, and reload the nodes.
      - alert: MeridianCertificateExpiresNow
        expr: meridian_certificate_expires_in_seconds < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The certificate `{{ $labels.certificate }}` on node {{ $labels.node }} in {{ $labels.region }} expires in {{ $value | humanizeDuration }}"
          action: Run `meridian deployment renew-certificates`, copy the files, and reload the nodes. Nodes cannot connect to each other with expired certificates.

  - name: meridian-regions
    rules:
      - alert: MeridianNoLeader
        expr: max by (region) (meridian_raft_quorum) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.region }} has no leader"
          action: Run `meridian status` on one of its nodes to see the cause and the fix. If this Region is the identity home, IAM changes fail until it has a leader.
      - alert: MeridianElectionsOften
        expr: max by (region) (delta(meridian_raft_term[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} has elected {{ $value | humanize }} leaders within 15 minutes"
          action: Look for slow disks, overloaded machines and an unstable network.
      - alert: MeridianDeletionsHeld
        expr: max by (region) (meridian_deletions_held_seconds) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} has paused key deletions for the next {{ $value | humanizeDuration }}, because a clock was wrong or the Region was down"
          action: Check the clocks. Waiting periods may have passed unnoticed, so call CancelKeyDeletion for any key that you still need.
      - alert: MeridianKeysAtRisk
        expr: max by (region) (meridian_backup_at_risk_keys) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.region }} has {{ $value }} keys whose newest key material is in no backup"
          action: Run `meridian status` to see why no backup destination is keeping up. Until one is, write a backup by hand and copy it off the machine.
      - alert: MeridianBackupOld
        expr: min by (region) (meridian_backup_age_seconds) > 26 * 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} has not been backed up for {{ $value | humanizeDuration }}"
          action: Run `meridian status` to see the cause. If the Region has no backup destination, configure one in [backup].
      - alert: MeridianRisk
        expr: max by (region, kind) (meridian_risk) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} reports the risk {{ $labels.kind }}"
          action: Run `meridian status` to see the affected nodes and the fix.
      - alert: MeridianRootKeyAtRisk
        expr: max by (region, kind) (meridian_risk{kind=~"dependent_slots|unreadable_root_key"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Nodes in {{ $labels.region }} may be unable to open their root key after a restart"
          action: Do not stop the nodes. Take a backup with --with-root-key, then repair root.key as `meridian status` describes.
      - alert: MeridianRegionSuperseded
        expr: max by (region) (meridian_risk{kind="superseded"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Nodes in {{ $labels.region }} have outdated data and have stopped serving requests"
          action: Run `meridian status` on one of these nodes to see the cause and the fix.
      - alert: MeridianKeyMaterialExpiresSoon
        expr: meridian_seconds_until_key_material_expiration < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: "Imported key material{{ with $labels.key_id }} for key {{ . }}{{ end }} in {{ $labels.region }} expires in {{ $value | humanizeDuration }}"
          action: If you still need the key, import the material again with a later expiration date.
      - alert: MeridianBackupFails
        expr: meridian_backup_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Scheduled backups are failing on node {{ $labels.node }} in {{ $labels.region }}"
          action: Run `meridian status` to see the cause.
  - name: meridian-links
    rules:
      - alert: MeridianLinkDown
        expr: max by (from, to) (meridian_link_connected) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.from }} cannot reach {{ $labels.to }}"
          action: Run `meridian status` to see the cause. Messages are queued and will be sent when the link is back.
      - alert: MeridianLinkLags
        expr: max by (from, to) (meridian_link_unacknowledged_seconds or meridian_link_behind_seconds) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.to }} is {{ $value | humanizeDuration }} behind {{ $labels.from }}"
          action: Run `meridian status` in both Regions to see the cause.
      - alert: MeridianRegionLost
        expr: max by (to) (meridian_link_connected) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No other Region can reach {{ $labels.to }}"
          action: Bring the Region back. If that will take too long, follow "Fail over to another Region" in the manual. A failover can lose changes.
      - alert: MeridianChangesLost
        expr: >-
          max by (region) (meridian_lost_changes)
          > (max by (region) (max_over_time(meridian_lost_changes[10m] offset 1h))
          or max by (region) (last_over_time(meridian_lost_changes[1w] offset 1h))
          or 0 * max by (region) (meridian_lost_changes))
          or max by (region) (meridian_lost_changes) > min by (region) (min_over_time(meridian_lost_changes[1h]))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} has lost changes because another Region was promoted"
          action: List them with `meridian region lost-changes`, and redo the ones you need in the key's current primary Region.
      - alert: MeridianRegionsDiffer
        expr: >-
          max by (from, to) (meridian_link_differing_keys)
          > (max by (from, to) (max_over_time(meridian_link_differing_keys[10m] offset 1h))
          or max by (from, to) (last_over_time(meridian_link_differing_keys[1w] offset 1h))
          or 0 * max by (from, to) (meridian_link_differing_keys))
          or max by (from, to) (meridian_link_differing_keys)
          > min by (from, to) (min_over_time(meridian_link_differing_keys[1h]))
        labels: {severity: warning}
        annotations:
          summary: "Keys differed between {{ $labels.from }} and {{ $labels.to }}, and were repaired"
          action: The keys need no action, but this is a bug. Report it with the log lines that contain "two Regions disagree".
      - alert: MeridianPrimaryChangePending
        expr: max by (region) (meridian_pending_primary_changes) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys in {{ $labels.region }} are stuck in the Updating state"
          action: Bring back the new primary Region. Cryptographic operations keep working in the meantime.
      - alert: MeridianRotationPending
        expr: max by (region) (meridian_pending_rotations) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} key rotations in {{ $labels.region }} are waiting for another Region"
          action: Bring back the Region that `meridian status` names. Until then, the keys use their previous key material.
      - alert: MeridianReplicaPending
        expr: max by (region) (meridian_pending_replicas) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} new replicas of keys in {{ $labels.region }} have not been confirmed"
          action: Bring back the Region that `meridian status` names.
  - name: meridian-failover
    rules:
      - alert: MeridianTakenOver
        expr: >-
          max by (region) (meridian_failover_takeovers)
          > (max by (region) (max_over_time(meridian_failover_takeovers[10m] offset 1h))
          or max by (region) (last_over_time(meridian_failover_takeovers[1w] offset 1h))
          or 0 * max by (region) (meridian_failover_takeovers))
          or max by (region) (meridian_failover_takeovers) > min by (region) (min_over_time(meridian_failover_takeovers[1h]))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} has taken over from a lost Region"
          action: Repair that Region, and then run `meridian failover fail-back`.
      - alert: MeridianWitnessUnreachable
        expr: max by (region) (meridian_failover_witness_unreachable) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} cannot reach its witness"
          action: Bring the witness back. Without it, losing the Region or its standby blocks changes to IAM and multi-Region keys.
      - alert: MeridianRolesWithoutFailover
        expr: max by (region) (meridian_failover_uncovered_keys + meridian_failover_skipped_roles) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} reports {{ $value }} keys or identity homes that automatic failover would not cover"
          action: Run `meridian status` to list them, and replicate the keys to the standby Region.
      - alert: MeridianWitnessDown
        expr: up{job="meridian-witness"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The witness at {{ $labels.instance }} is not responding"
          action: Start the witness. If it exits again, read the last lines of its log. No Region can take over without its witness.
      - alert: MeridianWitnessNotReady
        expr: max by (region) (meridian_ready{region=~"meridian-witness-.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The witness {{ $labels.region }} is not ready, so it cannot allow a takeover"
          action: Request /readyz from the witness. It names the cause, such as a full disk or an expired certificate.
  - name: meridian-key-stores
    rules:
      - alert: MeridianKeyStoreFailed
        expr: max by (region, custom_key_store_id) (meridian_key_store_state{state="FAILED"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The key store {{ $labels.custom_key_store_id }} failed to connect"
          action: Read its ConnectionErrorCode, disconnect the key store, fix the cause, and connect it again.
      - alert: MeridianXksCertificateExpires
        expr: min by (region, custom_key_store_id) (meridian_xks_proxy_certificate_days_to_expire) < 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The XKS proxy certificate for {{ $labels.custom_key_store_id }} expires within 10 days"
          action: Renew the certificate. Once it expires, the key store's keys cannot be used.
      - alert: MeridianXksProxySlow
        expr: sum by (region, custom_key_store_id, kms_operation) (rate(meridian_xks_proxy_latency_seconds_sum[5m])) / sum by (region, custom_key_store_id, kms_operation) (rate(meridian_xks_proxy_latency_seconds_count[5m])) > 0.2
        labels: {severity: warning}
        annotations:
          summary: "The XKS proxy for {{ $labels.custom_key_store_id }} takes more than 200 ms to respond"
          action: Check the proxy and its network, or lower requests_per_second.
      - alert: MeridianXksProxyErrors
        expr: sum by (region, custom_key_store_id, error_type) (rate(meridian_xks_proxy_errors_total{error_type!="N/A"}[2m])) * 60 > 5
        labels: {severity: warning}
        annotations:
          summary: "The XKS proxy for {{ $labels.custom_key_store_id }} has more than 5 errors per minute ({{ $labels.error_type }})"
          action: Read the node logs. Retryable errors point to the network or to overload, and other errors to the configuration.
      - alert: MeridianXksKeyManagerUnhealthy
        expr: max by (region, custom_key_store_id) (meridian_xks_external_key_manager_states{xks_external_key_manager_state!="Active"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An external key manager behind {{ $labels.custom_key_store_id }} is degraded or unavailable"
          action: Repair it before the remaining key managers fail too.
      - alert: MeridianHsmInactive
        expr: meridian_hsm_active == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} in {{ $labels.region }} cannot use the HSM token {{ $labels.token }}"
          action: Find the cause in the node's log. Keys created in the meantime are not copied to this token.
