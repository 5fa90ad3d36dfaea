# Alerts for tidegate. A critical alert needs action now, and a warning within the working day. docs/alerts.md has their runbooks.
# Scrape all instances of a bridge and its monitor as one job. The labels namespace and job then stand for one source.
#
# To adapt this file:
# - A threshold is a number with a name after it, as in "> 0.5 # walUsedWarning". Change the number wherever that name stands.
# - Change or add the "for" of an alert, change its severity, or remove the whole alert. None of that silences another incident.
# - Keep the rules that begin with "record", and the order of all rules. Each one builds on those above it.
# - Check the result with: promtool check rules tidegate.rules.yml
#
# One incident usually pages once, because a symptom is left out while a critical alert for its cause is firing. If you make a cause
# slower, its symptoms page in its place. So to be paged later for an outage of NATS or PostgreSQL, also raise the "for" of
# TidegateProblem and of the alerts in part 3, and standstillMinutes.
groups:
  - name: tidegate-wal
    rules:
      # The slots that no process can report at present: 1 for that of the source, 0 for the others, which only the monitor sees.
      # The records below keep the last values of these slots, so that a page does not end with the process that has raised it.
      - record: tidegate:slot_unseen:max
        expr: |
          (
            max by (namespace, job, slot) (last_over_time(tidegate_slot_own[6h])) == 1
              unless on (namespace, job) (tidegate_slot_own or outbox_unpublished_rows >= 0)
          ) or (
            max by (namespace, job, slot) (last_over_time(tidegate_slot_own[6h])) == 0
              unless on (namespace, job) (tidegate_slot_own unless on (namespace, job, instance) tidegate_active)
          )

      # The slots that the monitor sees beside that of its source. They raise only the two alerts at the end of this group.
      - record: tidegate:other_slot:group
        expr: max by (namespace, job, slot) (tidegate_slot_own) == 0 or tidegate:slot_unseen:max == 0

      # The share of the WAL limit that tidegate status shows, and 0 without a limit. The estimate is for releases up to 0.6.0.
      - record: tidegate:slot_used:ratio
        expr: |
          max by (namespace, job, slot) (
            tidegate_slot_used_ratio
              or label_replace(tidegate_slot_retained_bytes / (tidegate_slot_retained_bytes + tidegate_slot_safe_bytes), "estimated", "yes", "", "")
          ) or (tidegate:slot_used:ratio and tidegate:slot_unseen:max)

      - record: tidegate:slot_eta:seconds
        expr: min by (namespace, job, slot) (tidegate_slot_eta_seconds) or (tidegate:slot_eta:seconds and tidegate:slot_unseen:max)

      - record: tidegate:slot_retained:bytes
        expr: max by (namespace, job, slot) (tidegate_slot_retained_bytes) or (tidegate:slot_retained:bytes and tidegate:slot_unseen:max)

      # Without a WAL limit, the size of the disk is unknown. This size then pages, for our own slot and for any other.
      - record: tidegate:slot_too_large:bytes
        expr: |
          tidegate:slot_retained:bytes > 1024 ^ 3 * 10 # walWithoutLimitGiB
            and tidegate:slot_used:ratio == 0

      # The next five alerts need a WAL limit: max_slot_wal_keep_size, or monitor.wal_limit.

      - alert: TidegateWALHalfUsed
        expr: |
          tidegate:slot_used:ratio > 0.5 # walUsedWarning
            unless tidegate:other_slot:group
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Slot {{ $labels.slot }} has used {{ $value | humanizePercentage }} of its WAL limit'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatewalhalfused-tidegatewalnearlyused

      - alert: TidegateWALNearlyUsed
        expr: |
          tidegate:slot_used:ratio > 0.8 # walUsedCritical
            unless tidegate:other_slot:group
        labels: {severity: critical}
        annotations:
          summary: >-
            Slot {{ $labels.slot }} has used {{ $value | humanizePercentage }} of its WAL limit. Cause:
            {{- range printf "max by (cause) (tidegate_slot_cause{namespace=%q,job=%q,slot=%q})" $labels.namespace $labels.job $labels.slot | query | sortByLabel "cause" }}
            {{ .Labels.cause }}{{ else }} unknown{{ end }}
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatewalhalfused-tidegatewalnearlyused

      - alert: TidegateSlotAtRisk
        expr: |
          max by (namespace, job, slot) (tidegate_slot_wal_status{status="unreserved"}) == 1
            unless tidegate:other_slot:group
            unless on (namespace, job, slot) ALERTS{alertstate="firing", severity="critical", alertname="TidegateWALNearlyUsed"}
        labels: {severity: critical}
        annotations:
          summary: >-
            The next checkpoint of PostgreSQL may remove WAL that slot {{ $labels.slot }} needs. Cause:
            {{- range printf "max by (cause) (tidegate_slot_cause{namespace=%q,job=%q,slot=%q})" $labels.namespace $labels.job $labels.slot | query | sortByLabel "cause" }}
            {{ .Labels.cause }}{{ else }} unknown{{ end }}
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotatrisk

      - alert: TidegateWALFullInADay
        expr: |
          tidegate:slot_eta:seconds < 3600 * 24 # walFullWarningHours
            unless tidegate:other_slot:group
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Slot {{ $labels.slot }} reaches its WAL limit in {{ $value | humanizeDuration }} at the current growth'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatewalfullinaday-tidegatewalfullinfourhours

      - alert: TidegateWALFullInFourHours
        expr: |
          tidegate:slot_eta:seconds < 3600 * 4 # walFullCriticalHours
            unless tidegate:other_slot:group
            unless on (namespace, job, slot) ALERTS{alertstate="firing", severity="critical", alertname=~"Tidegate(WALNearlyUsed|SlotAtRisk)"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            Slot {{ $labels.slot }} reaches its WAL limit in {{ $value | humanizeDuration }} at the current growth. Cause:
            {{- range printf "max by (cause) (tidegate_slot_cause{namespace=%q,job=%q,slot=%q})" $labels.namespace $labels.job $labels.slot | query | sortByLabel "cause" }}
            {{ .Labels.cause }}{{ else }} unknown{{ end }}
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatewalfullinaday-tidegatewalfullinfourhours

      # Its threshold is walWithoutLimitGiB, above.
      - alert: TidegateSlotFillsDisk
        expr: tidegate:slot_too_large:bytes unless tidegate:other_slot:group
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            Slot {{ $labels.slot }} retains {{ $value | humanize1024 }}B of WAL, and no limit protects the disk of PostgreSQL. Cause:
            {{- range printf "max by (cause) (tidegate_slot_cause{namespace=%q,job=%q,slot=%q})" $labels.namespace $labels.job $labels.slot | query | sortByLabel "cause" }}
            {{ .Labels.cause }}{{ else }} unknown{{ end }}
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotfillsdisk

      - alert: TidegateSlotStalled
        expr: |
          max by (namespace, job, slot) (tidegate_slot_retained_bytes) > 1024 ^ 2 * 128 # slotStalledMiB
            and max by (namespace, job, slot) (tidegate_slot_restart_lsn) == max by (namespace, job, slot) (tidegate_slot_restart_lsn offset 30m)
            and max by (namespace, job, slot) (max_over_time(tidegate_slot_growth_bytes_per_second[15m])) > 0
            unless max by (namespace, job, slot) (tidegate_slot_active) == 0
            unless tidegate:other_slot:group
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Slot {{ $labels.slot }} has released no WAL for 30 minutes, and retains {{ $value | humanize1024 }}B. Cause:
            {{- range printf "max by (cause) (tidegate_slot_cause{namespace=%q,job=%q,slot=%q})" $labels.namespace $labels.job $labels.slot | query | sortByLabel "cause" }}
            {{ .Labels.cause }}{{ else }} unknown{{ end }}
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotstalled

      - alert: TidegateArchiverFailing
        expr: max by (namespace, job) (tidegate_archiver_retained_bytes) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The archiver of PostgreSQL fails, and retains {{ $value | humanize1024 }}B of WAL'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatearchiverfailing

      # The slot of each source, with its server. Slots on different servers often have the same name.
      - record: tidegate:own_slot:group
        expr: group by (namespace, job, server, slot) (tidegate_slot_server and on (namespace, job, slot) tidegate_slot_own == 1)

      # The slot of another source is left out while that source pages for it.
      - alert: TidegateOtherSlotFillsDisk
        expr: |
          tidegate:slot_retained:bytes
            and tidegate:other_slot:group
            and (
              tidegate:slot_used:ratio > 0.8 # walUsedCritical
                or tidegate:slot_eta:seconds < 3600 * 4 # walFullCriticalHours
                or tidegate:slot_too_large:bytes
            )
            unless on (namespace, job, slot) (
              tidegate_slot_server and on (server, slot) (
                tidegate:own_slot:group and on (namespace, job, slot)
                  ALERTS{alertstate="firing", severity="critical", alertname=~"Tidegate(WALNearlyUsed|SlotAtRisk|WALFullInFourHours|SlotFillsDisk)"}
              )
            )
        for: 7m
        labels: {severity: critical}
        annotations:
          summary: 'Slot {{ $labels.slot }} is not ours, but endangers the disk of PostgreSQL: it retains {{ $value | humanize1024 }}B of WAL'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateotherslotretainswal-tidegateotherslotfillsdisk

      # The slot of another source is left to the alerts of that source.
      - alert: TidegateOtherSlotRetainsWAL
        expr: |
          tidegate:slot_retained:bytes
            and tidegate:other_slot:group
            and (
              tidegate:slot_used:ratio > 0.5 # walUsedWarning
                or tidegate:slot_eta:seconds < 3600 * 24 # walFullWarningHours
                or max by (namespace, job, slot) (
                  tidegate_slot_retained_bytes > 1024 ^ 2 * 128 # slotStalledMiB
                    and tidegate_slot_restart_lsn == tidegate_slot_restart_lsn offset 30m
                )
            )
            unless on (namespace, job, slot) (tidegate_slot_server and on (server, slot) tidegate:own_slot:group)
            unless on (namespace, job, slot) ALERTS{alertstate="firing", severity="critical", alertname="TidegateOtherSlotFillsDisk"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Slot {{ $labels.slot }} is not ours, and retains {{ $value | humanize1024 }}B of WAL'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateotherslotretainswal-tidegateotherslotfillsdisk

  - name: tidegate-incidents
    rules:
      # Part 1: what is known about each source. These records do not depend on any alert.

      # The bridges that stay up: the same process has answered for 90 seconds. A scrape that meets a process of a restart loop proves
      # nothing. Once a bridge stays up, a missed scrape does not count against it.
      - record: tidegate:steady_bridge:group
        expr: |
          group by (namespace, job, instance) (tidegate_active and last_over_time(tidegate_active[5m] offset 90s))
            unless on (namespace, job, instance) (
              process_start_time_seconds != last_over_time(process_start_time_seconds[5m] offset 90s)
                or (avg_over_time(up[90s]) < 0.7 unless on (namespace, job, instance) last_over_time(tidegate:steady_bridge:group[2m]))
            )

      # The targets that were a bridge, and do not answer. The rule reads its own result, so that it remembers them for as long as they are down.
      - record: tidegate:silent_bridge:up
        expr: |
          up == 0 and on (namespace, job, instance) (last_over_time(tidegate_active[6h]) or last_over_time(tidegate:silent_bridge:up[6h]))

      # 1 if a bridge stays up. 0 if none does, but Prometheus remembers one, or the monitor sees that none reads the slot.
      - record: tidegate:bridge_up:max
        expr: |
          group by (namespace, job) (tidegate:steady_bridge:group)
            or 0 * group by (namespace, job) (last_over_time(tidegate_active[6h]) or tidegate:silent_bridge:up)
            or 0 * group by (namespace, job) (tidegate_slot_cause{cause="bridge_down"} or (tidegate_slot_own == 1 and tidegate_slot_active == 0))

      # The instances that publish, as far as they know.
      - record: tidegate:publishing:group
        expr: |
          tidegate:steady_bridge:group
            and on (namespace, job, instance) tidegate_active == 1
            unless on (namespace, job, instance) (tidegate_problem or tidegate_connection_fault{side="nats"})

      # The slot is invalidated, or it is missing although Prometheus has seen it. That holds while no process can read the server.
      - record: tidegate:slot_lost:group
        expr: |
          group by (namespace, job, slot) (tidegate_slot_wal_status{status="lost"} == 1 unless ignoring (status) tidegate_slot_own == 0)
            or (
              group by (namespace, job, slot) (tidegate_slot_own == 1)
                and on (namespace, job, slot) (last_over_time(tidegate_slot_wal_status[6h]) or last_over_time(tidegate:slot_lost:group[6h]))
                unless on (namespace, job, slot) tidegate_slot_wal_status
            )
            or (
              tidegate:slot_lost:group
                and on (namespace, job, slot) last_over_time(tidegate_slot_own[6h])
                unless on (namespace, job) (tidegate_slot_own or outbox_unpublished_rows >= 0)
            )

      # A process ends if its login stays refused, so a refusal holds until a bridge stays up.
      - record: tidegate:login_refused:group
        expr: |
          group by (namespace, job, side) (tidegate_connection_fault{reason="login"})
            or (tidegate:login_refused:group and on (namespace, job) tidegate:bridge_up:max == 0)

      # The number of the active instance. Older standbys export one too. If no instance knows it, the last one holds.
      - record: tidegate:parked_rows:max
        expr: |
          max by (namespace, job) (tidegate_parked_rows >= 0 and on (namespace, job, instance) tidegate_active == 1)
            or max by (namespace, job) (tidegate_parked_rows >= 0)
            or (tidegate:parked_rows:max and tidegate:bridge_up:max)

      # With polling, a parked row and the rows behind it count as unpublished. These sources have little more than such rows.
      - record: tidegate:parked_backlog:group
        expr: |
          group by (namespace, job) (tidegate:publishing:group)
            and tidegate:parked_rows:max > 0
            and max by (namespace, job) (outbox_unpublished_rows) <= tidegate:parked_rows:max + 1000
            unless on (namespace, job) (tidegate_slot_active or tidegate_restriction{name=~"lock|outbox|mapping|record|foreign|mark"})

      # The rows that are parked, or wait behind one. With polling, the latter are only counted as unpublished.
      - record: tidegate:held_rows:max
        expr: |
          (max by (namespace, job) (outbox_unpublished_rows) > (tidegate:parked_rows:max > 0) unless on (namespace, job) tidegate_slot_active)
            or tidegate:parked_rows:max

      # When their number first rose after the last stored event. If it falls, somebody is resolving them.
      - record: tidegate:parking_began:timestamp
        expr: |
          (tidegate:parking_began:timestamp or (tidegate:held_rows:max > tidegate:held_rows:max offset 1m) * 0 + time())
            and tidegate:held_rows:max >= tidegate:held_rows:max offset 1m
            unless on (namespace, job) (
              outbox_rows_relayed_total unless outbox_rows_relayed_total == last_over_time(outbox_rows_relayed_total[5m] offset 1m)
            )

      # Minutes later it has risen again, and still no event is stored.
      - record: tidegate:only_parking:group
        expr: |
          group by (namespace, job) (tidegate:only_parking:group or tidegate:held_rows:max > tidegate:held_rows:max offset 1m)
            and time() - tidegate:parking_began:timestamp >= 180

      # The sources with evidence of health: a bridge stores events, or it is able to, and none waits. Rows of a locked or stopped outbox cannot be counted.
      - record: tidegate:events_flowing:group
        expr: |
          (
            group by (namespace, job) (increase(outbox_rows_relayed_total[3m]) > 0 and on (namespace, job, instance) tidegate:steady_bridge:group)
              or (
                group by (namespace, job) (tidegate:publishing:group)
                  unless (max by (namespace, job) (outbox_oldest_unpublished_age_seconds) > 60 unless tidegate:parked_backlog:group)
                  unless on (namespace, job) tidegate_heartbeat_seconds > 60
                  unless tidegate:only_parking:group
              )
          ) unless on (namespace, job) tidegate_restriction{name=~"lock|outbox"}

      # The last time with such evidence, or else the time at which Prometheus first saw the source.
      - record: tidegate:events_flowed:timestamp
        expr: |
          tidegate:events_flowing:group * time()
            or (tidegate:events_flowed:timestamp and tidegate:bridge_up:max)
            or tidegate:bridge_up:max * 0 + time()

      # Part 2: the causes of an outage.

      - alert: TidegateSlotLost
        expr: tidegate:slot_lost:group
        labels: {severity: critical}
        annotations:
          summary: 'Slot {{ $labels.slot }} is lost or missing: its unpublished rows are only in the outbox table, so do not delete any'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotlost

      - alert: TidegateDrift
        expr: max by (namespace, job, slot) (tidegate_slot_cause{cause="drift"}) == 1
        labels: {severity: critical}
        annotations:
          summary: 'The publication of slot {{ $labels.slot }} leaves out outbox rows'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatedrift

      - alert: TidegateLoginRefused
        expr: |
          (tidegate:login_refused:group unless on (namespace, job) tidegate:publishing:group)
            or group by (namespace, job, side) (tidegate_connection_fault{reason="login"} and on (namespace, job, instance) tidegate_active)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ if eq $labels.side "nats" }}NATS{{ else }}PostgreSQL{{ end }} refuses the login of {{ $labels.job }}: check the password, key or certificate'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateloginrefused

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
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatepostgresdown

      - alert: TidegateNATSDown
        expr: group by (namespace, job) (tidegate_connection_fault{side="nats", reason="unavailable"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: 'NATS is down, or {{ $labels.job }} cannot connect to it'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatenatsdown

      - alert: TidegateNoData
        expr: absent(tidegate_active or tidegate:bridge_up:max or tidegate_connection_fault)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'Prometheus has no metrics of any tidegate instance'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatenodata

      # A lost slot, drift and a refused login end the bridge.
      - alert: TidegateBridgeDown
        expr: |
          tidegate:bridge_up:max == 0
            unless on (namespace, job) ALERTS{alertstate="firing", severity="critical", alertname=~"Tidegate(SlotLost|Drift|LoginRefused)"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'No instance of {{ $labels.job }} stays up: the bridge is down'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatebridgedown

      # A page says why processes end.
      - record: tidegate:exit_explained:group
        expr: group by (namespace, job) (ALERTS{alertstate="firing", severity="critical", alertname=~"Tidegate(SlotLost|Drift|LoginRefused|BridgeDown)"})

      # The restarts during such a page do not page after it, if the instance then stays up.
      - alert: TidegateRestarting
        expr: |
          changes(process_start_time_seconds[15m]) > 2 # restarts
            and on (namespace, job, instance) last_over_time(tidegate_active[15m])
            unless on (namespace, job) tidegate:exit_explained:group
            unless (
              process_start_time_seconds == process_start_time_seconds offset 90s
                and on (namespace, job) last_over_time(tidegate:exit_explained:group[15m])
            )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'Instance {{ $labels.instance }} of {{ $labels.job }} has restarted {{ $value }} times in 15 minutes: its last log line says why'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegaterestarting

      # A NATS that stores no message stores no checkpoint either, and a refused subject also ends sessions.
      # The cause is no label, because a changing label would restart the alert.
      - alert: TidegateProblem
        expr: |
          group by (namespace, job, name) (
            tidegate_problem
              unless (tidegate_problem{name="checkpoint"} and on (namespace, job, instance) tidegate_problem{name="publish"})
              unless on (namespace, job, instance, name) (
                tidegate_problem_cause{name=~"session|setup", cause="nats_permission"} and on (namespace, job, instance) tidegate_problem{name="permission"}
              )
              unless on (namespace, job) ALERTS{alertstate="firing", severity="critical", alertname=~"Tidegate(SlotLost|Drift|BridgeDown)"}
              unless on (namespace, job, instance) (
                tidegate_connection_fault and on (namespace, job)
                  ALERTS{alertstate="firing", severity="critical", alertname=~"Tidegate(NATSDown|PostgresDown|LoginRefused)"}
              )
          )
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: >-
            An instance of {{ $labels.job }} cannot publish or confirm:
            {{- range printf "max by (cause) (tidegate_problem_cause{namespace=%q,job=%q,name=%q})" $labels.namespace $labels.job $labels.name | query | sortByLabel "cause" }}
            {{ .Labels.cause }}{{ else }} {{ $labels.name }}{{ end }}
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateproblem

      # A page says why nothing is published. The trouble of a standby explains nothing while another instance publishes.
      - record: tidegate:stop_explained:group
        expr: |
          group by (namespace, job) (
            ALERTS{alertstate="firing", severity="critical", alertname=~"Tidegate(SlotLost|Drift|LoginRefused|PostgresDown|NATSDown|BridgeDown|Restarting|Problem)"}
          ) unless on (namespace, job) tidegate:publishing:group

      # Part 3: the symptoms. They page if no cause does.

      - alert: TidegateNoActiveInstance
        expr: |
          max by (namespace, job) (tidegate_active) == 0
            and tidegate:bridge_up:max == 1
            unless tidegate:stop_explained:group
        for: 4m
        labels: {severity: critical}
        annotations:
          summary: 'No instance of {{ $labels.job }} holds the slot or polls: nothing is published'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatenoactiveinstance

      - alert: TidegateSlotInactive
        expr: |
          max by (namespace, job, slot) (tidegate_slot_active) == 0
            unless tidegate:other_slot:group
            unless on (namespace, job) tidegate:stop_explained:group
            unless on (namespace, job) ALERTS{alertstate="firing", severity="critical", alertname="TidegateNoActiveInstance"}
        for: 6m
        labels: {severity: critical}
        annotations:
          summary: 'No process reads slot {{ $labels.slot }}: WAL accumulates'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotinactive

      - alert: TidegateHeartbeatLate
        expr: |
          max by (namespace, job, slot) (tidegate_heartbeat_seconds) > 60 # heartbeatSeconds
            unless on (namespace, job) tidegate:stop_explained:group
            unless on (namespace, job) ALERTS{alertstate="firing", severity="critical", alertname=~"Tidegate(NoActiveInstance|SlotInactive)"}
        for: 4m
        labels: {severity: critical}
        annotations:
          summary: 'No heartbeat has come back through slot {{ $labels.slot }} for {{ $value | humanizeDuration }}: rows are delayed too'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateheartbeatlate

      # This pages whenever events stand still and no alert above does, for example while one cause gives way to another.
      # To make it slower, raise its threshold. A "for" would leave a pause between the pages.
      - alert: TidegateStandstill
        expr: |
          time() - tidegate:events_flowed:timestamp > 60 * 10 # standstillMinutes
            unless tidegate:stop_explained:group
            unless on (namespace, job) ALERTS{alertstate="firing", severity="critical", alertname=~"Tidegate(NoActiveInstance|SlotInactive|HeartbeatLate)"}
        labels: {severity: critical}
        annotations:
          summary: >-
            Events of {{ $labels.job }} have stood still for {{ $value | humanizeDuration }}
            {{- if printf "tidegate:only_parking:group{namespace=%q,job=%q}" $labels.namespace $labels.job | query }}:
            rows keep being parked, and none is stored{{ end }}
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatestandstill

      # A page or parked rows say why rows wait.
      - record: tidegate:backlog_explained:group
        expr: |
          tidegate:stop_explained:group
            or tidegate:parked_backlog:group
            or group by (namespace, job) (ALERTS{alertstate="firing", severity="critical", alertname=~"Tidegate(NoActiveInstance|SlotInactive|HeartbeatLate|Standstill)"})

      # The first metric exists only while the age overstates the wait, because polled rows are backdated.
      - alert: TidegateOldestUnpublished
        expr: |
          max by (namespace, job) (tidegate_unpublished_wait_seconds or outbox_oldest_unpublished_age_seconds) > 60 # unpublishedWarningSeconds
            unless tidegate:backlog_explained:group
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'A committed row of {{ $labels.job }} has not been published for {{ $value | humanizeDuration }}'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateoldestunpublished-tidegateoldestunpublishedlong

      # The "for" is the time that the bridge has to catch up after an outage.
      - alert: TidegateOldestUnpublishedLong
        expr: |
          max by (namespace, job) (tidegate_unpublished_wait_seconds or outbox_oldest_unpublished_age_seconds) > 900 # unpublishedCriticalSeconds
            unless tidegate:backlog_explained:group
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'A committed row of {{ $labels.job }} has not been published for {{ $value | humanizeDuration }}'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateoldestunpublished-tidegateoldestunpublishedlong

      # Part 4: warnings about the processes.

      - alert: TidegateCheckpointStale
        expr: |
          max by (namespace, job) (
            tidegate_checkpoint_age_seconds
              and on (namespace, job, instance) tidegate_active == 1
              and on (namespace, job, instance) tidegate_slot_unconfirmed_bytes > 0
          ) > 120 # checkpointSeconds
            unless tidegate:stop_explained:group
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'The active instance of {{ $labels.job }} has written no checkpoint for {{ $value | humanizeDuration }}: nothing is confirmed'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatecheckpointstale

      - alert: TidegatePublishRetries
        expr: |
          sum by (namespace, job, reason) (rate(tidegate_publish_retries_total[10m])) > 1 # retriesPerSecond
            unless on (namespace, job) tidegate:stop_explained:group
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Messages of {{ $labels.job }} are being retried: {{ $labels.reason }}'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatepublishretries

      - alert: TidegateSlotNotSeen
        expr: |
          time() - min by (namespace, job) (tidegate_guard_last_look_timestamp_seconds) > 120 # slotNotSeenSeconds
            unless on (namespace, job) ALERTS{alertstate="firing", severity="critical", alertname=~"Tidegate(PostgresDown|LoginRefused)"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'An instance or the monitor of {{ $labels.job }} cannot read the replication slots, or count a polled outbox'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotnotseen

      # The restrictions that are left out have alerts of their own.
      - alert: TidegateRestricted
        expr: |
          max by (namespace, job, name) (tidegate_restriction{name!~"parked|tables|stale"}) == 1
            unless (max by (namespace, job, name) (tidegate_restriction{name="active"}) and on (namespace, job) tidegate:stop_explained:group)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'An instance of {{ $labels.job }} publishes with a restriction: {{ $labels.name }}'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegaterestricted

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
            unless on (namespace, job) ALERTS{alertstate="firing", severity="critical", alertname="TidegateLoginRefused"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The monitor of {{ $labels.job }} is down or gone: no alert warns of WAL if the bridge stops'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatemonitorgone-tidegatemaintaingone

      # Any process but a bridge. The "for" outlasts a few deployments in quick succession.
      - alert: TidegateRestartLoop
        expr: |
          changes(process_start_time_seconds[15m]) > 2 # restarts
            and on (namespace, job, instance) last_over_time(tidegate_build_info[15m])
            unless on (namespace, job, instance) last_over_time(tidegate_active[15m])
            unless (last_over_time(tidegate_guard_last_look_timestamp_seconds[15m]) and on (namespace, job) tidegate:login_refused:group)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Process {{ $labels.instance }} of {{ $labels.job }} has restarted {{ $value }} times in 15 minutes: its last log line says why'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegaterestartloop

      # Like tidegate:silent_bridge:up, for every process of tidegate.
      - record: tidegate:silent_instance:up
        expr: up == 0 and on (namespace, job, instance) (last_over_time(tidegate_build_info[6h]) or last_over_time(tidegate:silent_instance:up[6h]))

      # The last bridge and the monitor have alerts of their own.
      - alert: TidegateInstanceDown
        expr: |
          tidegate:silent_instance:up
            unless (tidegate:silent_bridge:up and on (namespace, job) tidegate:bridge_up:max == 0)
            unless on (namespace, job, instance) tidegate:monitor_seen:group
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Instance {{ $labels.instance }} of {{ $labels.job }} does not answer'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateinstancedown

  - name: tidegate-flow
    rules:
      - alert: TidegateTableStalled
        expr: max by (namespace, job, table) (tidegate_table_state{state!~"streaming|copying"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Table {{ $labels.table }} of {{ $labels.job }} is not published, or its snapshot does not finish'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatetablestalled

      - alert: TidegateRowsParked
        expr: tidegate:parked_rows:max > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} rows of {{ $labels.job }} are parked, or wait behind a parked row'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegaterowsparked-tidegateparkingnearlyfull

      # Keep the threshold below park.max_rows.
      - alert: TidegateParkingNearlyFull
        expr: tidegate:parked_rows:max > 8000 # parkedRows
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} rows of {{ $labels.job }} are parked or wait behind a parked row: at park.max_rows (10000 by default) the bridge stops publishing'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegaterowsparked-tidegateparkingnearlyfull

      - alert: TidegateStaleEvents
        expr: max by (namespace, job) (tidegate_restriction{name="stale"}) == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            Events of {{ $labels.job }} lack an update that the inserting transaction has made; tidegate status names the row.
            Write each row once, or switch to polling
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatestaleevents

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
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateverificationstopped

  - name: tidegate-maintain
    rules:
      - alert: TidegateMaintainFails
        expr: time() - max by (namespace, job) (tidegate_maintain_last_success_timestamp_seconds) > 3600 * 6 # maintainHours
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'Published rows of {{ $labels.job }} are no longer deleted: the outbox grows'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatemaintainfails

      - alert: TidegatePartitionsEnd
        expr: min by (namespace, job, table) (tidegate_maintain_partitions_ahead) < 2 # partitionsAhead
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'Future partitions of outbox {{ $labels.table }}: {{ $value }}. Later rows go to the default partition'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatepartitionsend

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
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatemonitorgone-tidegatemaintaingone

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
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatemaintaintimerfails

  - name: tidegate-consumers
    rules:
      # Up to when a consumer has read. An inbox that no bridge sees reports that itself. If no bridge has ever seen it, its last value
      # counts when it has stopped.
      - record: tidegate:consumer_read_until:timestamp
        expr: |
          min by (namespace, job, stream, consumer) (tidegate_consumer_oldest_unread_timestamp_seconds)
            or (
              min by (namespace, job, stream, consumer) (tidegate_inbox_read_until_timestamp_seconds > 0)
                unless ignoring (job) group by (namespace, job, stream, consumer) (last_over_time(tidegate_consumer_behind_events{kind="inbox"}[1h]))
            )
            or (
              max by (namespace, job, stream, consumer) (max_over_time(tidegate_inbox_read_until_timestamp_seconds[14d]) > 0)
                unless ignoring (job) group by (namespace, job, stream, consumer) (last_over_time(tidegate_consumer_behind_events{kind="inbox"}[15d]))
            )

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

      # Events that wait in the table of an inbox are unfinished too, although they cannot expire. The label keeps "or" from dropping them.
      - record: tidegate:consumer_finished_until:timestamp
        expr: |
          min by (namespace, job, stream, consumer) (
            tidegate:consumer_read_until:timestamp
              or label_replace(
                min by (namespace, job, stream, consumer) (tidegate_consumer_oldest_waiting_timestamp_seconds)
                  or ignoring (job) min by (namespace, job, stream, consumer) (tidegate_inbox_oldest_waiting_timestamp_seconds),
                "place", "table", "", ""
              )
          )

      - alert: TidegateConsumerStalled
        expr: |
          time() - tidegate:consumer_finished_until:timestamp > 60 * 15 # consumerStalledMinutes
            and tidegate:consumer_finished_until:timestamp == tidegate:consumer_finished_until:timestamp offset 10m
            unless max by (namespace, job, stream, consumer) (last_over_time(tidegate_consumer_paused_until_timestamp_seconds[5m])) > time() - 300
        labels: {severity: warning}
        annotations:
          summary: 'Consumer {{ $labels.consumer }} of {{ $labels.stream }} is not moving on'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerstalled-tidegateconsumerfailing

      - alert: TidegateConsumerFailing
        expr: |
          max by (namespace, job, stream, consumer) (tidegate_consumer_failing_events) > 0
            or ignoring (job) max by (namespace, job, stream, consumer) (tidegate_inbox_parked_events) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Consumer {{ $labels.consumer }} of {{ $labels.stream }} fails on events'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerstalled-tidegateconsumerfailing

      # The bridge reports the wait if it can see it, and so does tidegate deliver, which knows more. The cause is no label, because a changing
      # label would restart the alert.
      - alert: TidegateConsumerWaiting
        expr: |
          max by (namespace, job, stream, consumer) (tidegate_consumer_waiting)
            or ignoring (job) max by (namespace, job, stream, consumer) (tidegate_deliver_waiting)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Consumer {{ $labels.consumer }} of {{ $labels.stream }} waits for its application:
            {{- $of := printf "{namespace=%q,stream=%q,consumer=%q}" $labels.namespace $labels.stream $labels.consumer }}
            {{- range printf "max by (cause) (tidegate_deliver_waiting%s or on () tidegate_consumer_waiting%s)" $of $of | query | sortByLabel "cause" }}
            {{ .Labels.cause }}{{ end }}
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerwaiting

      - alert: TidegateUnreadEventsAgeing
        expr: |
          tidegate:consumer_max_age_used:ratio > 0.5 # maxAgeUsedWarning
            unless tidegate:consumer_catching_up:info
        labels: {severity: warning}
        annotations:
          summary: 'Consumer {{ $labels.consumer }} of {{ $labels.stream }} is behind by {{ $value | humanizePercentage }} of max_age'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateunreadeventsageing-tidegateunreadeventsexpiring

      # Unread events near max_age, a loss, or a pause that outlasts max_age. The last part keeps the page while no bridge can see the consumer.
      - alert: TidegateUnreadEventsExpiring
        expr: |
          (
            tidegate:consumer_max_age_used:ratio > 0.8 # maxAgeUsedCritical
              unless tidegate:consumer_catching_up:info
          )
            or max by (namespace, job, stream, consumer) (last_over_time(tidegate_consumer_lost_events[10m]))
            or max by (namespace, job, stream, consumer) (
              tidegate_consumer_paused_until_timestamp_seconds - tidegate_consumer_oldest_unread_timestamp_seconds
                >= (tidegate_consumer_max_age_seconds > 0)
            )
            or group by (namespace, job, stream, consumer) (
              ALERTS{alertstate="firing", alertname="TidegateUnreadEventsExpiring"}
                and on (namespace, job, stream, consumer) last_over_time(tidegate_consumer_max_age_seconds[6h])
                unless on (namespace, job, stream, consumer) tidegate_consumer_max_age_seconds
                unless on (namespace, job) max by (namespace, job) (tidegate_consumers_unseen) == 0
            )
        labels: {severity: critical}
        annotations:
          summary: 'Consumer {{ $labels.consumer }} of {{ $labels.stream }} is about to lose unread events, or has lost some'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateunreadeventsageing-tidegateunreadeventsexpiring

      - alert: TidegateEventsGivenUp
        expr: max by (namespace, job, stream, consumer) (last_over_time(tidegate_consumer_given_up_events[10m]))
        labels: {severity: warning}
        annotations:
          summary: 'NATS has given up events of consumer {{ $labels.consumer }} of {{ $labels.stream }}'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateeventsgivenup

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
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateinboxmissedevents

      - alert: TidegateConsumersUnseen
        expr: max by (namespace, job) (tidegate_consumers_unseen) > 0 unless on (namespace, job) tidegate:stop_explained:group
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.job }} cannot see all consumers, and would not notice their losses'
          runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumersunseen
