# Test cases for the rules in alerts.yml: each rule first stays silent, and then fires. `cargo verify --only alerts`
# runs them with `promtool test rules alerts.test.yml`, and fails if a rule has no test case.
rule_files: [alerts.yml]
evaluation_interval: 30s
tests:
  - name: MeridianNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="meridian",instance="node-1:7600"}', values: '1x5 0x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianNodeDown",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianNodeDown",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianNodeSealed
    interval: 1m
    input_series:
      - {series: 'meridian_sealed{region="us-east-1",node="1"}', values: '0x5 1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianNodeSealed",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianNodeSealed",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianNodeCutOff
    interval: 1m
    input_series:
      - {series: 'meridian_raft_quorum{region="us-east-1",node="1"}', values: '1x5 0x30'}
      - {series: 'meridian_raft_quorum{region="us-east-1",node="2"}', values: '1x35'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianNodeCutOff",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianNodeCutOff",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianAuditTrailNotWritable
    interval: 1m
    input_series:
      - {series: 'meridian_audit_writable{region="us-east-1",node="1"}', values: '1x5 0x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianAuditTrailNotWritable",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianAuditTrailNotWritable",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianAuditShippingFails
    interval: 1m
    input_series:
      - {series: 'meridian_audit_shipping_failures_total{region="us-east-1",node="1"}', values: '0x5 2+2x30'}
      - {series: 'meridian_audit_shipping_failures_total{region="us-east-1",node="2"}', values: '0x5 1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianAuditShippingFails",alertstate="firing"})', eval_time: 8m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianAuditShippingFails",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianSecretsNotLocked
    interval: 1m
    input_series:
      - {series: 'meridian_secret_memory_bytes{region="us-east-1",node="1",locked="false"}', values: '0x5 65536x30'}
      - {series: 'meridian_secret_memory_bytes{region="us-east-1",node="1",locked="true"}', values: '65536x35'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianSecretsNotLocked",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianSecretsNotLocked",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianNodeLost
    interval: 1m
    input_series:
      - {series: 'meridian_raft_member_last_contact_seconds{region="us-east-1",node="1",member="3"}', values: '0x5 0+60x30'}
      - {series: 'meridian_raft_member_last_contact_seconds{region="us-east-1",node="1",member="2"}', values: '0x35'}
      - {series: 'meridian_raft_quorum{region="us-east-1",node="1"}', values: '1x35'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianNodeLost",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianNodeLost",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianNodeBehind
    interval: 1m
    input_series:
      - {series: 'meridian_raft_member_lag_entries{region="us-east-1",node="1",member="3"}', values: '5x5 20000x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianNodeBehind",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianNodeBehind",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianNodeDiverged
    interval: 1m
    input_series:
      - {series: 'meridian_raft_member_diverged{region="us-east-1",node="1",member="3"}', values: '0x5 1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianNodeDiverged",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianNodeDiverged",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianClockWrong
    interval: 1m
    input_series:
      - {series: 'meridian_clock_ahead_seconds{region="us-east-1",node="1",member="3"}', values: '-0.1x5 -31x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianClockWrong",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianClockWrong",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianDiskSpaceLow
    interval: 1m
    input_series:
      - {series: 'meridian_disk_free_bytes{region="us-east-1",node="1"}', values: '50x5 5x30'}
      - {series: 'meridian_disk_total_bytes{region="us-east-1",node="1"}', values: '100x35'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianDiskSpaceLow",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianDiskSpaceLow",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianRequestPanicked
    interval: 1m
    input_series:
      - {series: 'meridian_panics_total{job="meridian",instance="node-1:7600"}', values: '0x5 1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianRequestPanicked",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianRequestPanicked",alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianCertificateExpiresSoon
    interval: 1m
    input_series:
      - {series: 'meridian_certificate_expires_in_seconds{region="us-east-1",node="1",certificate="node"}', values: '2592060-60x10'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianCertificateExpiresSoon",alertstate="firing"})', eval_time: 0m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianCertificateExpiresSoon",alertstate="firing"})', eval_time: 5m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianCertificateExpiresNow
    interval: 1m
    input_series:
      - {series: 'meridian_certificate_expires_in_seconds{region="us-east-1",node="1",certificate="node"}', values: '259260-60x10'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianCertificateExpiresNow",alertstate="firing"})', eval_time: 0m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianCertificateExpiresNow",alertstate="firing"})', eval_time: 5m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianNoLeader
    interval: 1m
    input_series:
      - {series: 'meridian_raft_quorum{region="us-east-1",node="1"}', values: '1x5 0x30'}
      - {series: 'meridian_raft_quorum{region="us-east-1",node="2"}', values: '1x5 0x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianNoLeader",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianNoLeader",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianElectionsOften
    interval: 1m
    input_series:
      - {series: 'meridian_raft_term{region="us-east-1",node="1"}', values: '1x20 2+1x20'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianElectionsOften",alertstate="firing"})', eval_time: 20m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianElectionsOften",alertstate="firing"})', eval_time: 35m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianDeletionsHeld
    interval: 1m
    input_series:
      - {series: 'meridian_deletions_held_seconds{region="us-east-1",node="1"}', values: '0x5 86400-60x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianDeletionsHeld",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianDeletionsHeld",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianKeysAtRisk
    interval: 1m
    input_series:
      - {series: 'meridian_backup_at_risk_keys{region="us-east-1",node="1"}', values: '0x5 2x30'}
      - {series: 'meridian_backup_at_risk_keys{region="eu-west-1",node="1"}', values: '0x5 1x2 0x27'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianKeysAtRisk",alertstate="firing"})', eval_time: 10m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianKeysAtRisk",alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianBackupOld
    interval: 1m
    input_series:
      - {series: 'meridian_backup_age_seconds{region="us-east-1",node="1"}', values: '93000+60x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianBackupOld",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianBackupOld",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianRisk
    interval: 1m
    input_series:
      - {series: 'meridian_risk{region="us-east-1",node="1",kind="failing_backups"}', values: '0x5 1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianRisk",alertstate="firing"})', eval_time: 15m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianRisk",alertstate="firing"})', eval_time: 25m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianRootKeyAtRisk
    interval: 1m
    input_series:
      - {series: 'meridian_risk{region="us-east-1",node="1",kind="dependent_slots"}', values: '0x5 1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianRootKeyAtRisk",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianRootKeyAtRisk",alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianRegionSuperseded
    interval: 1m
    input_series:
      - {series: 'meridian_risk{region="us-east-1",node="1",kind="superseded"}', values: '0x5 1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianRegionSuperseded",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianRegionSuperseded",alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianKeyMaterialExpiresSoon
    interval: 1m
    input_series:
      - {series: 'meridian_seconds_until_key_material_expiration{region="us-east-1",node="1",key_id="k"}', values: '604860-60x10'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianKeyMaterialExpiresSoon",alertstate="firing"})', eval_time: 0m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianKeyMaterialExpiresSoon",alertstate="firing"})', eval_time: 5m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianLinkDown
    interval: 1m
    input_series:
      - {series: 'meridian_link_connected{node="1",from="us-east-1",to="eu-west-1"}', values: '1x5 0x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianLinkDown",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianLinkDown",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianLinkLags
    interval: 1m
    input_series:
      - {series: 'meridian_link_unacknowledged_seconds{node="1",from="us-east-1",to="eu-west-1"}', values: '0x5 0+60x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianLinkLags",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianLinkLags",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianRegionLost
    interval: 1m
    input_series:
      - {series: 'meridian_link_connected{node="1",from="us-east-1",to="eu-west-1"}', values: '1x5 0x30'}
      - {series: 'meridian_link_connected{node="1",from="us-west-2",to="eu-west-1"}', values: '1x5 0x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianRegionLost",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianRegionLost",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianChangesLost
    interval: 1m
    input_series:
      - {series: 'meridian_lost_changes{region="us-east-1",node="1"}', values: '0x70 2x10'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianChangesLost",alertstate="firing"})', eval_time: 70m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianChangesLost",alertstate="firing"})', eval_time: 75m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianRegionsDiffer
    interval: 1m
    input_series:
      - {series: 'meridian_link_differing_keys{node="1",from="us-east-1",to="eu-west-1"}', values: '0x70 2x10'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianRegionsDiffer",alertstate="firing"})', eval_time: 70m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianRegionsDiffer",alertstate="firing"})', eval_time: 75m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianPrimaryChangePending
    interval: 1m
    input_series:
      - {series: 'meridian_pending_primary_changes{region="us-east-1",node="1"}', values: '0x5 3x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianPrimaryChangePending",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianPrimaryChangePending",alertstate="firing"})', eval_time: 30m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianRotationPending
    interval: 1m
    input_series:
      - {series: 'meridian_pending_rotations{region="us-east-1",node="1"}', values: '0x5 3x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianRotationPending",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianRotationPending",alertstate="firing"})', eval_time: 30m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianReplicaPending
    interval: 1m
    input_series:
      - {series: 'meridian_pending_replicas{region="us-east-1",node="1"}', values: '0x5 3x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianReplicaPending",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianReplicaPending",alertstate="firing"})', eval_time: 30m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianTakenOver
    interval: 1m
    input_series:
      - {series: 'meridian_failover_takeovers{region="us-east-1",node="1"}', values: '0x70 1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianTakenOver",alertstate="firing"})', eval_time: 65m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianTakenOver",alertstate="firing"})', eval_time: 75m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianWitnessUnreachable
    interval: 1m
    input_series:
      - {series: 'meridian_failover_witness_unreachable{region="us-east-1",node="1"}', values: '0x5 1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianWitnessUnreachable",alertstate="firing"})', eval_time: 8m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianWitnessUnreachable",alertstate="firing"})', eval_time: 15m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianRolesWithoutFailover
    interval: 1m
    input_series:
      - {series: 'meridian_failover_uncovered_keys{region="us-east-1",node="1"}', values: '0x5 2x30'}
      - {series: 'meridian_failover_skipped_roles{region="us-east-1",node="1"}', values: '0x36'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianRolesWithoutFailover",alertstate="firing"})', eval_time: 15m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianRolesWithoutFailover",alertstate="firing"})', eval_time: 25m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianKeyStoreFailed
    interval: 1m
    input_series:
      - {series: 'meridian_key_store_state{region="us-east-1",node="1",custom_key_store_id="cks-1",state="FAILED"}', values: '_x6 1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianKeyStoreFailed",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianKeyStoreFailed",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianXksCertificateExpires
    interval: 1m
    input_series:
      - {series: 'meridian_xks_proxy_certificate_days_to_expire{region="us-east-1",node="1",custom_key_store_id="cks-1"}', values: '11x5 9x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianXksCertificateExpires",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianXksCertificateExpires",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianXksProxySlow
    interval: 1m
    input_series:
      - {series: 'meridian_xks_proxy_latency_seconds_sum{region="us-east-1",node="1",custom_key_store_id="cks-1"}', values: '0+10x5 72+22x30'}
      - {series: 'meridian_xks_proxy_latency_seconds_count{region="us-east-1",node="1",custom_key_store_id="cks-1"}', values: '0+100x36'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianXksProxySlow",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianXksProxySlow",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianXksProxyErrors
    interval: 1m
    input_series:
      - {series: 'meridian_xks_proxy_errors_total{region="us-east-1",node="1",custom_key_store_id="cks-1",error_type="Retryable"}', values: '0x5 6+6x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianXksProxyErrors",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianXksProxyErrors",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianXksKeyManagerUnhealthy
    interval: 1m
    input_series:
      - {series: 'meridian_xks_external_key_manager_states{region="us-east-1",node="1",custom_key_store_id="cks-1",xks_external_key_manager_state="Degraded"}', values: '0x5 1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianXksKeyManagerUnhealthy",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianXksKeyManagerUnhealthy",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianHsmInactive
    interval: 1m
    input_series:
      - {series: 'meridian_hsm_active{region="us-east-1",node="1",custom_key_store_id="cks-1",token="a"}', values: '1x5 0x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianHsmInactive",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianHsmInactive",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianGatewayFailsRequests
    interval: 1m
    input_series:
      - {series: 'meridian_gateway_unanswered_requests_total{instance="gateway:7600"}', values: '0x2 1x8 2+5x20'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianGatewayFailsRequests",alertstate="firing"})', eval_time: 6m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianGatewayFailsRequests",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianGatewayNotReady
    interval: 1m
    input_series:
      - {series: 'meridian_gateway_node_ready{instance="gateway:7600",node="https://node-1:7600"}', values: '0x35'}
      - {series: 'meridian_gateway_node_ready{instance="gateway:7600",node="https://node-2:7600"}', values: '1x5 0x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianGatewayNotReady",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianGatewayNotReady",alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianGatewayNodeNotReady
    interval: 1m
    input_series:
      - {series: 'meridian_gateway_node_ready{instance="gateway:7600",node="https://node-1:7600"}', values: '1x35'}
      - {series: 'meridian_gateway_node_ready{instance="gateway:7600",node="https://node-2:7600"}', values: '1x5 0x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianGatewayNodeNotReady",alertstate="firing"})', eval_time: 8m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianGatewayNodeNotReady",alertstate="firing"})', eval_time: 15m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianChangesLost in the first hour
    interval: 1m
    input_series:
      - {series: 'meridian_lost_changes{region="us-east-1",node="1"}', values: '0x5 1x70'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianChangesLost",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianChangesLost",alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'count(ALERTS{alertname="MeridianChangesLost",alertstate="firing"})', eval_time: 70m, exp_samples: []}
  - name: MeridianRegionsDiffer in the first hour
    interval: 1m
    input_series:
      - {series: 'meridian_link_differing_keys{node="1",from="us-east-1",to="eu-west-1"}', values: '0x5 1x70'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianRegionsDiffer",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianRegionsDiffer",alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'count(ALERTS{alertname="MeridianRegionsDiffer",alertstate="firing"})', eval_time: 70m, exp_samples: []}
  - name: MeridianRegionsDiffer after a restore has lowered the count
    interval: 1m
    input_series:
      - {series: 'meridian_link_differing_keys{node="1",from="us-east-1",to="eu-west-1"}', values: '5x70 0x10 1x10'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianRegionsDiffer",alertstate="firing"})', eval_time: 78m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianRegionsDiffer",alertstate="firing"})', eval_time: 88m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianTakenOver in the first hour
    interval: 1m
    input_series:
      - {series: 'meridian_failover_takeovers{region="us-east-1",node="1"}', values: '0x5 1x70'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianTakenOver",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianTakenOver",alertstate="firing"})', eval_time: 10m, exp_samples: [{labels: '{}', value: 1}]}
      - {expr: 'count(ALERTS{alertname="MeridianTakenOver",alertstate="firing"})', eval_time: 70m, exp_samples: []}
  - name: MeridianChangesLost after a long outage
    interval: 1m
    input_series:
      - {series: 'meridian_lost_changes{region="us-east-1",node="1"}', values: '0x5 _x90 2x10'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianChangesLost",alertstate="firing"})', eval_time: 90m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianChangesLost",alertstate="firing"})', eval_time: 100m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianChangesLost stays silent an hour after an election
    interval: 1m
    input_series:
      - {series: 'meridian_lost_changes{region="us-east-1",node="1"}', values: '2x70 stale _x2 2x70'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianChangesLost",alertstate="firing"})', eval_time: 132m, exp_samples: []}
  - name: MeridianTakenOver stays silent an hour after an outage
    interval: 1m
    input_series:
      - {series: 'meridian_failover_takeovers{region="us-east-1",node="1"}', values: '1x70 stale _x29 1x70'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianTakenOver",alertstate="firing"})', eval_time: 150m, exp_samples: []}
  - name: MeridianBackupFails
    interval: 1m
    input_series:
      - {series: 'meridian_backup_failing{region="us-east-1",node="1"}', values: '0x5 1x30'}
      - {series: 'meridian_backup_failing{region="us-east-1",node="2"}', values: '0x5 1x5 0x25'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianBackupFails",alertstate="firing"})', eval_time: 15m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianBackupFails",alertstate="firing"})', eval_time: 25m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianWitnessDown
    interval: 1m
    input_series:
      - {series: 'up{job="meridian-witness",instance="witness:7900"}', values: '1x5 0x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianWitnessDown",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianWitnessDown",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianWitnessNotReady
    interval: 1m
    input_series:
      - {series: 'meridian_ready{region="meridian-witness-1",node="1"}', values: '1x5 0x30'}
      - {series: 'meridian_ready{region="us-east-1",node="1"}', values: '0x35'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianWitnessNotReady",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianWitnessNotReady",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianCertificateExpiresSoon for a witness
    interval: 1m
    input_series:
      - {series: 'meridian_certificate_expires_in_seconds{region="meridian-witness-1",node="1",certificate="node"}', values: '3000000x5 2000000x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianCertificateExpiresSoon",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianCertificateExpiresSoon",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianDiskSpaceLow for a witness
    interval: 1m
    input_series:
      - {series: 'meridian_disk_free_bytes{region="meridian-witness-1",node="1"}', values: '500x5 50x30'}
      - {series: 'meridian_disk_total_bytes{region="meridian-witness-1",node="1"}', values: '1000x35'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianDiskSpaceLow",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianDiskSpaceLow",alertstate="firing"})', eval_time: 20m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianGatewayCertificateExpires
    interval: 1m
    input_series:
      - {series: 'meridian_gateway_certificate_expiry_timestamp_seconds{instance="tls"}', values: '2592600x20'}
      - {series: 'meridian_gateway_certificate_expiry_timestamp_seconds{instance="plain"}', values: '0x20'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianGatewayCertificateExpires",alertstate="firing"})', eval_time: 5m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianGatewayCertificateExpires",alertstate="firing"})', eval_time: 15m, exp_samples: [{labels: '{}', value: 1}]}
  - name: MeridianTakenOver again under a new plan
    interval: 1m
    input_series:
      - {series: 'meridian_failover_takeovers{region="us-east-1",node="1"}', values: '1x80 0x5 1x30'}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="MeridianTakenOver",alertstate="firing"})', eval_time: 84m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="MeridianTakenOver",alertstate="firing"})', eval_time: 90m, exp_samples: [{labels: '{}', value: 1}]}
