# Alerts for tidegate. A critical alert needs action now, a warning within the working day. docs/deploy.md explains each one.
# All instances of a bridge and its monitor are scraped as one job, so an alert that several of them see is raised once.
# One incident pages once: a symptom is silent while the alert for its cause is firing. No incident silences the alerts about WAL, a lost
# slot or expiring events.
groups:
  - name: tidegate-wal
    rules:
      # The share that tidegate status shows. Releases up to 0.6.0 do not export it, and the estimate for them is a little lower.
      - record: tidegate:slot_used:ratio
        expr: |
          max by (namespace, job, slot) (
            tidegate_slot_used_ratio
              or label_replace(tidegate_slot_retained_bytes / (tidegate_slot_retained_bytes + tidegate_slot_safe_bytes), "estimated", "yes", "", "")
          )

      # The slots that the monitor sees beside that of its source. They raise only the two alerts at the end of this group.
      - record: tidegate:other_slot:group
        expr: max by (namespace, job, slot) (tidegate_slot_own) == 0

      - alert: TidegateWALHalfUsed
        expr: tidegate:slot_used:ratio > 0.5 unless on (namespace, job, slot) tidegate:other_slot:group
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Slot {{ $labels.slot }} has used {{ $value | humanizePercentage }} of its WAL limit'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatewalhalfused-tidegatewalnearlyused

      - alert: TidegateWALNearlyUsed
        expr: tidegate:slot_used:ratio > 0.8 unless on (namespace, job, slot) tidegate:other_slot:group
        labels: {severity: critical}
        annotations:
          summary: 'Slot {{ $labels.slot }} has used {{ $value | humanizePercentage }} of its WAL limit'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatewalhalfused-tidegatewalnearlyused

      - alert: TidegateWALFullInADay
        expr: min by (namespace, job, slot) (tidegate_slot_eta_seconds) < 24 * 3600 unless on (namespace, job, slot) tidegate:other_slot:group
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Slot {{ $labels.slot }} reaches its WAL limit in {{ $value | humanizeDuration }} at the current growth'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatewalfullinaday-tidegatewalfullinfourhours

      - alert: TidegateWALFullInFourHours
        expr: min by (namespace, job, slot) (tidegate_slot_eta_seconds) < 4 * 3600 unless on (namespace, job, slot) tidegate:other_slot:group
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'Slot {{ $labels.slot }} reaches its WAL limit in {{ $value | humanizeDuration }} at the current growth'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatewalfullinaday-tidegatewalfullinfourhours

      # This alert needs no WAL limit. The cause is not a label, because a changing label would restart the alert.
      - alert: TidegateSlotStalled
        expr: |
          max by (namespace, job, slot) (tidegate_slot_retained_bytes) > 128 * 1024 * 1024
            and max by (namespace, job, slot) (tidegate_slot_restart_lsn) == max by (namespace, job, slot) (tidegate_slot_restart_lsn offset 30m)
            and max by (namespace, job, slot) (max_over_time(tidegate_slot_growth_bytes_per_second[15m])) > 0
            unless max by (namespace, job, slot) (tidegate_slot_active) == 0
            unless on (namespace, job, slot) tidegate:other_slot:group
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Slot {{ $labels.slot }} has released no WAL for 30 minutes, and retains {{ $value | humanize1024 }}B. Cause:
            {{- range printf "max by (cause) (tidegate_slot_cause{namespace=%q,job=%q,slot=%q})" $labels.namespace $labels.job $labels.slot | query | sortByLabel "cause" }}
            {{ .Labels.cause }}{{ else }} unknown{{ end }}
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateslotstalled

      - alert: TidegateSlotAtRisk
        expr: max by (namespace, job, slot) (tidegate_slot_wal_status{status="unreserved"}) == 1 unless on (namespace, job, slot) tidegate:other_slot:group
        labels: {severity: critical}
        annotations:
          summary: 'The next checkpoint of PostgreSQL may remove WAL that slot {{ $labels.slot }} needs'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateslotatrisk

      # Without a WAL limit, the size of the disk is unknown, and 10 GiB count as a danger.
      - alert: TidegateOtherSlotFillsDisk
        expr: |
          max by (namespace, job, slot) (tidegate_slot_retained_bytes)
            and on (namespace, job, slot) tidegate:other_slot:group
            and on (namespace, job, slot) (
              tidegate:slot_used:ratio > 0.8
                or min by (namespace, job, slot) (tidegate_slot_eta_seconds) < 4 * 3600
                or max by (namespace, job, slot) (tidegate_slot_retained_bytes > 10 * 1024 ^ 3 and tidegate_slot_safe_bytes == +Inf)
            )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'Slot {{ $labels.slot }} is not ours, but endangers the disk of PostgreSQL: it retains {{ $value | humanize1024 }}B of WAL'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateotherslotretainswal-tidegateotherslotfillsdisk

      - alert: TidegateOtherSlotRetainsWAL
        expr: |
          max by (namespace, job, slot) (tidegate_slot_retained_bytes)
            and on (namespace, job, slot) tidegate:other_slot:group
            and on (namespace, job, slot) (
              tidegate:slot_used:ratio > 0.5
                or min by (namespace, job, slot) (tidegate_slot_eta_seconds) < 24 * 3600
                or max by (namespace, job, slot) (
                  tidegate_slot_retained_bytes > 128 * 1024 * 1024 and tidegate_slot_restart_lsn == tidegate_slot_restart_lsn offset 30m
                )
            )
            unless on (namespace, job, slot) ALERTS{alertstate="firing", alertname="TidegateOtherSlotFillsDisk"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Slot {{ $labels.slot }} is not ours, and retains {{ $value | humanize1024 }}B of WAL'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateotherslotretainswal-tidegateotherslotfillsdisk

  # The rules of a group are evaluated in order. Causes come first here, because later rules read from ALERTS whether they are firing.
  # A symptom has a longer "for" than its causes, so that it does not page before them.
  - name: tidegate-incidents
    rules:
      # Targets that were a bridge, and do not answer. The rule reads its own result, so that it remembers them for as long as they are down.
      - record: tidegate:silent_bridge:up
        expr: |
          up == 0 and on (namespace, job, instance) (last_over_time(tidegate_active[6h]) or last_over_time(tidegate:silent_bridge:up[6h]))

      # 0 if no instance answers, or all targets have vanished. The monitor does not export tidegate_active, but it may see that no bridge reads the slot.
      - record: tidegate:bridge_up:max
        expr: |
          group by (namespace, job) (tidegate_active)
            or 0 * group by (namespace, job) (last_over_time(tidegate_active[6h]) or tidegate:silent_bridge:up)
            or 0 * group by (namespace, job) (tidegate_slot_cause{cause="bridge_down"} or (tidegate_slot_own == 1 and tidegate_slot_active == 0))

      # The instances that publish, as far as they know.
      - record: tidegate:publishing:group
        expr: |
          group by (namespace, job, instance) (
            tidegate_active == 1 unless on (namespace, job, instance) (tidegate_problem or tidegate_connection_fault{side="nats"})
          )

      # A process ends if its login stays refused. The rule reads its own result, so that it remembers the refusal until a bridge stays up.
      - record: tidegate:login_refused:group
        expr: |
          group by (namespace, job, side) (tidegate_connection_fault{reason="login"})
            or (
              group by (namespace, job, side) (tidegate:login_refused:group)
                and on (namespace, job) tidegate:bridge_up:max
                unless on (namespace, job) (tidegate_active and on (namespace, job, instance) min_over_time(up[1m]) == 1 and on (namespace, job, instance) tidegate_active offset 1m)
            )

      - alert: TidegateSlotLost
        expr: max by (namespace, job, slot) (tidegate_slot_wal_status{status="lost"}) == 1 unless on (namespace, job, slot) tidegate:other_slot:group
        labels: {severity: critical}
        annotations:
          summary: 'Slot {{ $labels.slot }} is lost: its unpublished rows are only in the outbox table'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateslotlost

      - alert: TidegateDrift
        expr: max by (namespace, job, slot) (tidegate_slot_cause{cause="drift"}) == 1
        labels: {severity: critical}
        annotations:
          summary: 'The publication of slot {{ $labels.slot }} leaves out outbox rows'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatedrift

      - alert: TidegateLoginRefused
        expr: |
          (tidegate:login_refused:group unless on (namespace, job) tidegate:publishing:group)
            or group by (namespace, job, side) (tidegate_connection_fault{reason="login"} and on (namespace, job, instance) tidegate_active)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ if eq $labels.side "nats" }}NATS{{ else }}PostgreSQL{{ end }} refuses the login of {{ $labels.job }}: check the password, key or certificate'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateloginrefused

      # While a bridge publishes, a fault of the monitor alone is only TidegateSlotNotSeen.
      - alert: TidegatePostgresDown
        expr: |
          group by (namespace, job) (
            (tidegate_connection_fault{side="postgres", reason="unavailable"} and on (namespace, job, instance) tidegate_problem)
              or (tidegate_connection_fault{side="postgres", reason="unavailable"} unless on (namespace, job) tidegate:publishing:group)
          )
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'PostgreSQL is down, or {{ $labels.job }} cannot connect to it'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatepostgresdown

      - alert: TidegateNATSDown
        expr: group by (namespace, job) (tidegate_connection_fault{side="nats", reason="unavailable"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'NATS is down, or {{ $labels.job }} cannot connect to it'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatenatsdown

      - alert: TidegateNoData
        expr: absent(tidegate_active or tidegate:bridge_up:max or tidegate_connection_fault)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'Prometheus has no metrics of any tidegate instance'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatenodata

      # A lost slot, drift and a refused login end the bridge.
      - alert: TidegateBridgeDown
        expr: |
          tidegate:bridge_up:max == 0
            unless on (namespace, job) ALERTS{alertstate="firing", alertname=~"Tidegate(SlotLost|Drift|LoginRefused)"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'No instance of {{ $labels.job }} answers: the bridge is down'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatebridgedown

      - record: tidegate:exit_explained:group
        expr: group by (namespace, job) (ALERTS{alertstate="firing", alertname=~"Tidegate(SlotLost|Drift|LoginRefused|BridgeDown)"})

      # Restarts during such an incident do not page after it, unless they go on.
      - alert: TidegateRestarting
        expr: |
          changes(process_start_time_seconds[15m]) > 2 and on (namespace, job, instance) last_over_time(tidegate_build_info[15m])
            unless on (namespace, job) tidegate:exit_explained:group
            unless (changes(process_start_time_seconds[2m]) == 0 and on (namespace, job) last_over_time(tidegate:exit_explained:group[15m]))
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'Instance {{ $labels.instance }} of {{ $labels.job }} has restarted {{ $value }} times in 15 minutes: its last log line says why'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegaterestarting

      # A NATS that stores no messages mostly stores no checkpoint either, so "checkpoint" waits a minute for "publish".
      - alert: TidegateProblem
        expr: |
          max by (namespace, job, name) (
            tidegate_problem{name!~"session|setup|nats|publish|checkpoint|lookup|drift"}
              or (
                tidegate_problem
                  unless on (namespace, job, instance) (tidegate_connection_fault and on (namespace, job) ALERTS{alertstate="firing", alertname=~"Tidegate(NATSDown|PostgresDown|LoginRefused)"})
                  unless (tidegate_problem{name=~"session|setup|drift"} and on (namespace, job) ALERTS{alertstate="firing", alertname=~"Tidegate(SlotLost|Drift)"})
                  unless (tidegate_problem{name="checkpoint"} unless tidegate_problem offset 1m)
                  unless (tidegate_problem{name="checkpoint"} and on (namespace, job) ALERTS{alertstate="firing", alertname="TidegateProblem", name="publish"})
              )
          ) == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'An instance of {{ $labels.job }} cannot publish or confirm: {{ $labels.name }}'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateproblem

      # A page says why nothing is published. The trouble of a standby explains nothing while another instance publishes.
      - record: tidegate:stop_explained:group
        expr: |
          group by (namespace, job) (ALERTS{alertstate="firing", alertname=~"Tidegate(SlotLost|Drift|LoginRefused|PostgresDown|NATSDown|BridgeDown|Restarting|Problem)"})
            unless on (namespace, job) tidegate:publishing:group

      - alert: TidegateNoActiveInstance
        expr: max by (namespace, job) (tidegate_active) == 0 unless on (namespace, job) tidegate:stop_explained:group
        for: 4m
        labels: {severity: critical}
        annotations:
          summary: 'No instance of {{ $labels.job }} holds the slot or polls: nothing is published'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatenoactiveinstance

      - alert: TidegateSlotInactive
        expr: |
          max by (namespace, job, slot) (tidegate_slot_active) == 0
            unless on (namespace, job, slot) tidegate:other_slot:group
            unless on (namespace, job) tidegate:stop_explained:group
            unless on (namespace, job) ALERTS{alertstate="firing", alertname="TidegateNoActiveInstance"}
        for: 6m
        labels: {severity: critical}
        annotations:
          summary: 'Slot {{ $labels.slot }} has been inactive for 6 minutes: WAL accumulates'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateslotinactive

      - alert: TidegateHeartbeatLate
        expr: |
          max by (namespace, job, slot) (tidegate_heartbeat_seconds) > 60
            unless on (namespace, job) tidegate:stop_explained:group
            unless on (namespace, job) ALERTS{alertstate="firing", alertname=~"Tidegate(NoActiveInstance|SlotInactive)"}
        for: 4m
        labels: {severity: critical}
        annotations:
          summary: 'No heartbeat has come back through slot {{ $labels.slot }} for {{ $value | humanizeDuration }}: rows are delayed too'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateheartbeatlate

      # A standby's number may be from when it was active. It counts only while no instance is.
      - record: tidegate:parked_rows:max
        expr: |
          max by (namespace, job) (tidegate_parked_rows and on (namespace, job, instance) tidegate_active == 1)
            or max by (namespace, job) (tidegate_parked_rows)

      - alert: TidegateRowsParked
        expr: tidegate:parked_rows:max > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} rows of {{ $labels.job }} are parked, or wait behind a parked row'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegaterowsparked-tidegateparkingnearlyfull

      # With polling, a parked row and the rows behind it count as unpublished. They explain the age of a small backlog, unless an outbox
      # waits for another reason.
      - record: tidegate:backlog_explained:group
        expr: |
          tidegate:stop_explained:group
            or group by (namespace, job) (ALERTS{alertstate="firing", alertname=~"Tidegate(NoActiveInstance|SlotInactive|HeartbeatLate)"})
            or (
              group by (namespace, job) (ALERTS{alertstate="firing", alertname="TidegateRowsParked"})
                and max by (namespace, job) (outbox_unpublished_rows) <= tidegate:parked_rows:max + 1000
                and on (namespace, job) tidegate:publishing:group
                unless on (namespace, job) tidegate_restriction{name=~"lock|mapping|record"}
                unless on (namespace, job) tidegate_slot_active
            )

      - alert: TidegateOldestUnpublished
        expr: max by (namespace, job) (outbox_oldest_unpublished_age_seconds) > 60 unless on (namespace, job) tidegate:backlog_explained:group
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'A committed row of {{ $labels.job }} has not been published for {{ $value | humanizeDuration }}'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateoldestunpublished-tidegateoldestunpublishedlong

      # After an outage, the bridge has three minutes to catch up.
      - alert: TidegateOldestUnpublishedLong
        expr: max by (namespace, job) (outbox_oldest_unpublished_age_seconds) > 900 unless on (namespace, job) tidegate:backlog_explained:group
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'A committed row of {{ $labels.job }} has not been published for {{ $value | humanizeDuration }}'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateoldestunpublished-tidegateoldestunpublishedlong

      - alert: TidegateCheckpointStale
        expr: |
          max by (namespace, job) (
            tidegate_checkpoint_age_seconds
              and on (namespace, job, instance) tidegate_active == 1
              and on (namespace, job, instance) tidegate_slot_unconfirmed_bytes > 0
          ) > 120
            unless on (namespace, job) tidegate:stop_explained:group
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'The active instance of {{ $labels.job }} has written no checkpoint for {{ $value | humanizeDuration }}: nothing is confirmed'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatecheckpointstale

      - alert: TidegatePublishRetries
        expr: sum by (namespace, job, reason) (rate(tidegate_publish_retries_total[10m])) > 1 unless on (namespace, job) tidegate:stop_explained:group
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Messages of {{ $labels.job }} are being retried: {{ $labels.reason }}'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatepublishretries

      - alert: TidegateSlotNotSeen
        expr: |
          time() - min by (namespace, job) (tidegate_guard_last_look_timestamp_seconds) > 120
            unless on (namespace, job) ALERTS{alertstate="firing", alertname=~"Tidegate(PostgresDown|LoginRefused)"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'An instance or the monitor of {{ $labels.job }} cannot read the replication slots of PostgreSQL'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateslotnotseen

      # The restrictions that are left out have alerts of their own.
      - alert: TidegateRestricted
        expr: |
          max by (namespace, job, name) (tidegate_restriction{name!~"parked|tables|restore"}) == 1
            unless (max by (namespace, job, name) (tidegate_restriction{name="active"}) and on (namespace, job) tidegate:stop_explained:group)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'An instance of {{ $labels.job }} publishes with a restriction: {{ $labels.name }}'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegaterestricted

      # A monitor is remembered while its target is down, and for six hours if the target has vanished.
      - record: tidegate:monitor_seen:group
        expr: |
          group by (namespace, job, instance) (
            last_over_time(tidegate_guard_last_look_timestamp_seconds[6h])
              or (last_over_time(tidegate:monitor_seen:group[6h]) and on (namespace, job, instance) up == 0)
          ) unless on (namespace, job, instance) (last_over_time(tidegate_active[6h]) or tidegate:silent_bridge:up)

      - alert: TidegateMonitorGone
        expr: |
          group by (namespace, job) (tidegate:monitor_seen:group)
            unless on (namespace, job) (up == 1 and on (namespace, job, instance) tidegate:monitor_seen:group)
            unless on (namespace, job) ALERTS{alertstate="firing", alertname="TidegateLoginRefused"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The monitor of {{ $labels.job }} is down or gone: no alert warns of WAL if the bridge stops'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatemonitorgone-tidegatemaintaingone

      # Like tidegate:silent_bridge:up, for every process of tidegate.
      - record: tidegate:silent_instance:up
        expr: up == 0 and on (namespace, job, instance) (last_over_time(tidegate_build_info[6h]) or last_over_time(tidegate:silent_instance:up[6h]))

      - alert: TidegateInstanceDown
        expr: |
          tidegate:silent_instance:up
            unless (tidegate:silent_bridge:up and on (namespace, job) tidegate:bridge_up:max == 0)
            unless on (namespace, job, instance) (tidegate:monitor_seen:group and on (namespace, job) ALERTS{alertstate="firing", alertname=~"Tidegate(MonitorGone|LoginRefused)"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Instance {{ $labels.instance }} of {{ $labels.job }} does not answer'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateinstancedown

  - name: tidegate-flow
    rules:
      - alert: TidegateTableStalled
        expr: max by (namespace, job, table) (tidegate_table_state{state!~"streaming|copying"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Table {{ $labels.table }} of {{ $labels.job }} is not published, or its copy does not finish'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatetablestalled

      - alert: TidegateParkingNearlyFull
        expr: tidegate:parked_rows:max > 8000
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} rows of {{ $labels.job }} are parked or wait behind a parked row: at park.max_rows (10000 by default) the bridge stops publishing'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegaterowsparked-tidegateparkingnearlyfull

      - alert: TidegateRowsSkipped
        expr: max by (namespace, job) (tidegate_restriction{name="restore"}) == 1
        labels: {severity: critical}
        annotations:
          summary: 'New rows of {{ $labels.job }} are skipped: PostgreSQL was probably restored'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegaterowsskipped

      # The time also stands still for an idle outbox, so either its rows must be left out, or it must have a reason while events flow.
      # The reasons that are left out are a choice, or describe earlier rows.
      - alert: TidegateVerificationStopped
        expr: |
          time() - max by (namespace, job, table) (max_over_time(tidegate_verified_timestamp_seconds[14d])) > 120
            and (
              max by (namespace, job, table) (changes(tidegate_unverified_rows_total[30m])) > 0
                or (
                  max by (namespace, job, table) (last_over_time(tidegate_unverified{reason!~"off|rows_deleted|removed|in_doubt|missing"}[5m]))
                    and on (namespace, job) sum by (namespace, job) (increase(outbox_rows_relayed_total[30m])) > 0
                )
            )
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'New rows of outbox {{ $labels.table }} of {{ $labels.job }} have not been verified for an hour, although events flow'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateverificationstopped

  - name: tidegate-maintain
    rules:
      - alert: TidegateMaintainFails
        expr: time() - max by (namespace, job) (tidegate_maintain_last_success_timestamp_seconds) > 6 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'Published rows of {{ $labels.job }} have not been deleted for more than 6 hours: the outbox grows'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatemaintainfails

      - alert: TidegatePartitionsEnd
        expr: min by (namespace, job, table) (tidegate_maintain_partitions_ahead) < 2
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'Future partitions of outbox {{ $labels.table }}: {{ $value }}. Later rows go to the default partition'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatepartitionsend

      # A pod that has vanished is no target any more, so TidegateInstanceDown cannot see it.
      - record: tidegate:maintain_seen:group
        expr: group by (namespace, job, instance) (last_over_time(tidegate_maintain_last_success_timestamp_seconds[6h]))

      - alert: TidegateMaintainGone
        expr: |
          group by (namespace, job) (tidegate:maintain_seen:group)
            unless on (namespace, job) (up and on (namespace, job, instance) tidegate:maintain_seen:group)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The maintenance of {{ $labels.job }} is gone. If it was removed on purpose, this alert ends after 6 hours'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatemonitorgone-tidegatemaintaingone

      # A run of the timer serves no metrics, so this needs node_exporter or systemd_exporter. The range covers the next run.
      - alert: TidegateMaintainTimerFails
        expr: |
          max by (namespace, job, instance) (
            max_over_time(node_systemd_unit_state{name="tidegate-maintain.service", state="failed"}[10m])
              or max_over_time(systemd_unit_state{name="tidegate-maintain.service", state="failed"}[10m])
          ) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The last run of tidegate-maintain.service on {{ $labels.instance }} has failed: the outbox grows'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegatemaintaintimerfails

  - name: tidegate-consumers
    rules:
      # Up to when a consumer has read. An inbox that no bridge sees reports that itself, and its last value counts when it has stopped.
      - record: tidegate:consumer_read_until:timestamp
        expr: |
          min by (namespace, job, stream, consumer) (tidegate_consumer_oldest_unread_timestamp_seconds)
            or (
              min by (namespace, job, stream, consumer) (tidegate_inbox_read_until_timestamp_seconds > 0)
                or max by (namespace, job, stream, consumer) (max_over_time(tidegate_inbox_read_until_timestamp_seconds[14d]) > 0)
            ) unless ignoring (job) group by (namespace, job, stream, consumer) (last_over_time(tidegate_consumer_behind_events{kind="inbox"}[1h]))

      - record: tidegate:consumer_max_age_used:ratio
        expr: |
          (time() - tidegate:consumer_read_until:timestamp) / ((
            max by (namespace, job, stream, consumer) (tidegate_consumer_max_age_seconds)
              or max by (namespace, job, stream, consumer) (tidegate_inbox_max_age_seconds and tidegate_inbox_read_until_timestamp_seconds > 0)
              or min by (namespace, job, stream, consumer) (last_over_time(tidegate_inbox_max_age_seconds[14d]) > 0)
              or max by (namespace, job, stream, consumer) (max_over_time(tidegate_inbox_max_age_seconds[14d]))
          ) > 0)

      # An inbox that reports itself is catching up in its first five minutes, and while it reads faster than time passes.
      - record: tidegate:consumer_catching_up:info
        expr: |
          group by (namespace, job, stream, consumer) (tidegate_consumer_catching_up)
            or (
              group by (namespace, job, stream, consumer) (tidegate_inbox_read_until_timestamp_seconds > 0)
                unless group by (namespace, job, stream, consumer) (tidegate_consumer_behind_events)
                unless tidegate:consumer_read_until:timestamp - tidegate:consumer_read_until:timestamp offset 5m <= 330
            )

      - alert: TidegateConsumerStalled
        expr: |
          time() - tidegate:consumer_read_until:timestamp > 900
            and tidegate:consumer_read_until:timestamp == tidegate:consumer_read_until:timestamp offset 10m
            unless max by (namespace, job, stream, consumer) (last_over_time(tidegate_consumer_paused_until_timestamp_seconds[5m])) > time() - 300
        labels: {severity: warning}
        annotations:
          summary: 'Consumer {{ $labels.consumer }} of {{ $labels.stream }} is not moving on'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateconsumerstalled-tidegateconsumerfailing

      - alert: TidegateConsumerFailing
        expr: |
          max by (namespace, job, stream, consumer) (tidegate_consumer_failing_events) > 0
            or ignoring (job) max by (namespace, job, stream, consumer) (tidegate_inbox_parked_events) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Consumer {{ $labels.consumer }} of {{ $labels.stream }} fails on events'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateconsumerstalled-tidegateconsumerfailing

      - alert: TidegateUnreadEventsAgeing
        expr: tidegate:consumer_max_age_used:ratio > 0.5 unless tidegate:consumer_catching_up:info
        labels: {severity: warning}
        annotations:
          summary: 'Consumer {{ $labels.consumer }} of {{ $labels.stream }} is behind by half of max_age'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateunreadeventsageing-tidegateunreadeventsexpiring

      # The bridge remembers a loss for six hours. The range covers its restart.
      - alert: TidegateUnreadEventsExpiring
        expr: |
          (tidegate:consumer_max_age_used:ratio > 0.8 unless tidegate:consumer_catching_up:info)
            or max by (namespace, job, stream, consumer) (last_over_time(tidegate_consumer_lost_events[10m]))
            or max by (namespace, job, stream, consumer) (
              tidegate_consumer_paused_until_timestamp_seconds - tidegate_consumer_oldest_unread_timestamp_seconds
                >= (tidegate_consumer_max_age_seconds > 0)
            )
        labels: {severity: critical}
        annotations:
          summary: 'Consumer {{ $labels.consumer }} of {{ $labels.stream }} is about to lose unread events, or has lost some'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateunreadeventsageing-tidegateunreadeventsexpiring

      - alert: TidegateEventsGivenUp
        expr: max by (namespace, job, stream, consumer) (last_over_time(tidegate_consumer_given_up_events[10m]))
        labels: {severity: warning}
        annotations:
          summary: 'NATS has given up events of consumer {{ $labels.consumer }} of {{ $labels.stream }}'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateeventsgivenup

      # A warning, because the count can include other subjects. An inbox counts at its start, so a series may begin above 0.
      - alert: TidegateInboxMissedEvents
        expr: |
          max by (namespace, job, stream, consumer) (
            increase(tidegate_inbox_missed_total[6h]) > 0
              or (max_over_time(tidegate_inbox_missed_total[6h]) > 0 unless last_over_time(tidegate_inbox_missed_total[1h] offset 6h))
          )
        labels: {severity: warning}
        annotations:
          summary: 'Consumer {{ $labels.consumer }} of {{ $labels.stream }} may have lost events'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateinboxmissedevents

      - alert: TidegateConsumersUnseen
        expr: max by (namespace, job) (tidegate_consumers_unseen) > 0 unless on (namespace, job) tidegate:stop_explained:group
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} cannot see all consumers, and would not notice their losses'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/deploy.md#tidegateconsumersunseen
