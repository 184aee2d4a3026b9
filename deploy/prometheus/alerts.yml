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
          summary: "{{ $labels.instance }} does not answer"
          action: Start the node, or read the end of its log. A start that ends with an error names the cause.
      - alert: MeridianNodeSealed
        expr: meridian_sealed == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} in {{ $labels.region }} has no root key and refuses every request"
          action: Run `meridian node unseal` at the node, or put root.key back and restart it.
      - alert: MeridianNodeCutOff
        expr: meridian_raft_quorum == 0 and on (region) max by (region) (meridian_raft_quorum) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} in {{ $labels.region }} cannot reach the leader of its Region"
          action: Repair the network between the nodes. Clients retry at other nodes meanwhile.
      - alert: MeridianAuditTrailNotWritable
        expr: meridian_audit_writable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node }} in {{ $labels.region }} cannot write its audit trail and refuses requests"
          action: Free disk space. The node continues by itself.
      - alert: MeridianAuditShippingFails
        expr: increase(meridian_audit_shipping_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} in {{ $labels.region }} cannot copy its audit trail to the bucket"
          action: Repair the bucket or its credentials; the log names the cause. Retention deletes only shipped files, so the disk fills meanwhile.
      - alert: MeridianSecretsNotLocked
        expr: meridian_secret_memory_bytes{locked="false"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Secrets of node {{ $labels.node }} in {{ $labels.region }} may be written to swap space"
          action: Raise RLIMIT_MEMLOCK of the process and restart it, or switch swap off.
      - alert: MeridianNodeLost
        expr: meridian_raft_member_last_contact_seconds > 30 and on (region, node) meridian_raft_quorum == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} in {{ $labels.region }} has not answered its leader for {{ $value | humanizeDuration }}"
          action: Start the node, or repair its network. The Region works as long as a majority of its nodes does.
      - alert: MeridianNodeBehind
        expr: meridian_raft_member_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.member }} in {{ $labels.region }} is {{ $value | humanize }} entries behind its leader"
          action: Look for a slow disk or network at the node.
      - alert: MeridianNodeDiverged
        expr: meridian_raft_member_diverged > 0
        labels: {severity: critical}
        annotations:
          summary: "The state of node {{ $labels.member }} in {{ $labels.region }} differs from that of the others"
          action: Keep its data, which may hold the only copy of some changes, and follow the troubleshooting guide.
      - alert: MeridianClockWrong
        expr: abs(meridian_clock_ahead_seconds) > 5
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clock of node {{ $labels.member }} in {{ $labels.region }} differs by {{ $value | humanizeDuration }}"
          action: Repair its time synchronisation.
      - alert: MeridianDiskSpaceLow
        expr: meridian_disk_free_bytes / meridian_disk_total_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of node {{ $labels.node }} in {{ $labels.region }} has {{ $value | humanizePercentage }} left"
          action: Free disk space, or make the disk larger, before the node refuses changes.
      - alert: MeridianRequestPanicked
        expr: increase(meridian_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A request ended in a panic at {{ $labels.instance }}"
          action: Report the lines around "panicked" in the log as a defect.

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
          summary: "The certificate `{{ $labels.certificate }}` of node {{ $labels.node }} in {{ $labels.region }} expires in {{ $value | humanizeDuration }}"
          action: Run `meridian deployment renew-certificates`, copy the files, and reload the nodes.
      - alert: MeridianCertificateExpiresNow
        expr: meridian_certificate_expires_in_seconds < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: "The certificate `{{ $labels.certificate }}` of node {{ $labels.node }} in {{ $labels.region }} expires in {{ $value | humanizeDuration }}"
          action: Run `meridian deployment renew-certificates`, copy the files, and reload the nodes. Without it, nodes lose each other.

  - name: meridian-regions
    rules:
      - alert: MeridianNoLeader
        expr: max by (region) (meridian_raft_quorum) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.region }} has no leader"
          action: Ask `meridian status` at a node for the cause and the remedy. In the home Region of identities, nobody can change identities meanwhile.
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
          summary: "{{ $labels.region }} deletes no key for {{ $value | humanizeDuration }}, because a clock was wrong or the Region was off"
          action: Check the clocks. Cancel deletions (CancelKeyDeletion) whose waiting period has passed unnoticed.
      - alert: MeridianBackupOld
        expr: min by (region) (meridian_backup_age_seconds) > 26 * 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} has had no backup for {{ $value | humanizeDuration }}"
          action: Search the logs for "the scheduled backup has failed", or set up [backup].
      - alert: MeridianRisk
        expr: max by (region, kind) (meridian_risk) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} has the risk {{ $labels.kind }}"
          action: Ask `meridian status`, which names the nodes and the remedy.
      - alert: MeridianRootKeyAtRisk
        expr: max by (region, kind) (meridian_risk{kind=~"dependent_slots|unreadable_root_key"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Nodes of {{ $labels.region }} may not open their root key after a restart"
          action: Do not stop them. Write a backup with --with-root-key, then repair root.key as `meridian status` says.
      - alert: MeridianRegionSuperseded
        expr: max by (region) (meridian_risk{kind="superseded"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Nodes of {{ $labels.region }} lack its current data, and serve no requests"
          action: Ask `meridian status` at one of them, which names the cause and the remedy.
      - alert: MeridianKeyMaterialExpiresSoon
        expr: meridian_seconds_until_key_material_expiration < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: "Imported material{{ with $labels.key_id }} of the key {{ . }}{{ end }} in {{ $labels.region }} expires in {{ $value | humanizeDuration }}"
          action: Import the material again, with a later date, if the key is still needed.
      - alert: MeridianBackupFails
        expr: meridian_backup_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Scheduled backups fail on node {{ $labels.node }} in {{ $labels.region }}"
          action: Run `meridian status`, which names the cause.
  - name: meridian-links
    rules:
      - alert: MeridianLinkDown
        expr: max by (from, to) (meridian_link_connected) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.from }} cannot reach {{ $labels.to }}"
          action: Ask `meridian status` for the reason. Messages wait and are sent when the link is back.
      - alert: MeridianLinkLags
        expr: max by (from, to) (meridian_link_unacknowledged_seconds or meridian_link_behind_seconds) > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.to }} is {{ $value | humanizeDuration }} behind {{ $labels.from }}"
          action: Ask `meridian status` in both Regions for the reason.
      - alert: MeridianRegionLost
        expr: max by (to) (meridian_link_connected) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No other Region can reach {{ $labels.to }}"
          action: Bring it back. If that takes too long, run `meridian region promote` in another Region.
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
          action: Read them in `meridian status`, and make them again where the primary is now.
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
          action: Nothing for the keys. Report the lines with "two Regions disagree" in the log as a defect.
      - alert: MeridianPrimaryChangePending
        expr: max by (region) (meridian_pending_primary_changes) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys in {{ $labels.region }} stay in the state Updating"
          action: Bring back the Region of the new primary. Cryptography goes on meanwhile.
      - alert: MeridianRotationPending
        expr: max by (region) (meridian_pending_rotations) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} rotations in {{ $labels.region }} wait for another Region"
          action: Bring back the Region that `meridian status` names. The version before is used meanwhile.
      - alert: MeridianReplicaPending
        expr: max by (region) (meridian_pending_replicas) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas of keys in {{ $labels.region }} are not confirmed"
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
          summary: "{{ $labels.region }} does not reach its witness"
          action: Bring it back. Without it, the loss of the Region or of its standby stops shared changes.
      - alert: MeridianRolesWithoutFailover
        expr: max by (region) (meridian_failover_uncovered_keys + meridian_failover_skipped_roles) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.region }} knows {{ $value }} roles that a takeover would leave to an operator"
          action: Ask `meridian status`, and replicate these keys to the standby.
      - alert: MeridianWitnessDown
        expr: up{job="meridian-witness"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The witness at {{ $labels.instance }} does not answer"
          action: Start it, or read the end of its log. No Region can take over without its witness.
      - alert: MeridianWitnessNotReady
        expr: max by (region) (meridian_ready{region=~"meridian-witness-.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.region }} cannot decide on a takeover"
          action: Request /readyz from the witness. It names the cause, such as a full disk or an expired certificate.
  - name: meridian-key-stores
    rules:
      - alert: MeridianKeyStoreFailed
        expr: max by (region, custom_key_store_id) (meridian_key_store_state{state="FAILED"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.custom_key_store_id }} could not be connected"
          action: Read ConnectionErrorCode, disconnect the key store, correct the cause, and connect it.
      - alert: MeridianXksCertificateExpires
        expr: min by (region, custom_key_store_id) (meridian_xks_proxy_certificate_days_to_expire) < 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of the proxy of {{ $labels.custom_key_store_id }} expires within 10 days"
          action: Renew it. The keys of the key store cannot be used after it has expired.
      - alert: MeridianXksProxySlow
        expr: sum by (region, custom_key_store_id, kms_operation) (rate(meridian_xks_proxy_latency_seconds_sum[5m])) / sum by (region, custom_key_store_id, kms_operation) (rate(meridian_xks_proxy_latency_seconds_count[5m])) > 0.2
        labels: {severity: warning}
        annotations:
          summary: "The proxy of {{ $labels.custom_key_store_id }} takes more than 200 ms"
          action: Check the proxy and its network, or lower requests_per_second.
      - alert: MeridianXksProxyErrors
        expr: sum by (region, custom_key_store_id, error_type) (rate(meridian_xks_proxy_errors_total{error_type!="N/A"}[2m])) * 60 > 5
        labels: {severity: warning}
        annotations:
          summary: "The proxy of {{ $labels.custom_key_store_id }} has more than 5 errors per minute ({{ $labels.error_type }})"
          action: Read the log of the nodes. Retryable errors point to the network or the load, the others to settings.
      - alert: MeridianXksKeyManagerUnhealthy
        expr: max by (region, custom_key_store_id) (meridian_xks_external_key_manager_states{xks_external_key_manager_state!="Active"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An external key manager of {{ $labels.custom_key_store_id }} is degraded or unavailable"
          action: Repair it before the others fail.
      - alert: MeridianHsmInactive
        expr: meridian_hsm_active == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} of {{ $labels.region }} cannot use the token {{ $labels.token }}"
          action: The log of the node has the cause. Keys that are created meanwhile are not copied to this token.
