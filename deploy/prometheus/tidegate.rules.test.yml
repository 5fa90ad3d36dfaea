# Tests that every alert is raised, and not too early: promtool test rules deploy/prometheus/tidegate.rules.test.yml
rule_files:
  - tidegate.rules.yml
evaluation_interval: 1m

tests:
  - name: WAL is written and nothing confirmed
    interval: 1m
    input_series:
      - series: 'tidegate_slot_retained_bytes{instance="a",job="tidegate",slot="tidegate"}'
        values: '0+1x100'
      - series: 'tidegate_slot_safe_bytes{instance="a",job="tidegate",slot="tidegate"}'
        values: '100-1x100'
      - series: 'tidegate_slot_retained_bytes{instance="b",job="tidegate",slot="tidegate"}'
        values: '0+1x100'
      - series: 'tidegate_slot_safe_bytes{instance="b",job="tidegate",slot="tidegate"}'
        values: '100-1x100'
    alert_rule_test:
      - eval_time: 50m
        alertname: TidegateWALHalfUsed
        exp_alerts: []
      - eval_time: 55m
        alertname: TidegateWALHalfUsed
        exp_alerts: []
      - eval_time: 57m
        alertname: TidegateWALHalfUsed
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: warning}
            exp_annotations:
              summary: 'Slot tidegate has used 57% of its WAL limit'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatewalhalfused-tidegatewalnearlyused
      - eval_time: 80m
        alertname: TidegateWALNearlyUsed
        exp_alerts: []
      - eval_time: 81m
        alertname: TidegateWALNearlyUsed
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: critical}
            exp_annotations:
              summary: 'Slot tidegate has used 81% of its WAL limit. Cause: unknown'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatewalhalfused-tidegatewalnearlyused

  - name: without a limit there is no share of it
    interval: 1m
    input_series:
      - series: 'tidegate_slot_retained_bytes{instance="a",job="tidegate",slot="tidegate"}'
        values: '1000000000000x60'
      - series: 'tidegate_slot_safe_bytes{instance="a",job="tidegate",slot="tidegate"}'
        values: '_x55 +Inf +Inf +Inf +Inf +Inf +Inf +Inf'
    alert_rule_test:
      - eval_time: 60m
        alertname: TidegateWALHalfUsed
        exp_alerts: []
      - eval_time: 60m
        alertname: TidegateWALNearlyUsed
        exp_alerts: []

  - name: the slot is inactive
    interval: 1m
    input_series:
      - series: 'tidegate_slot_active{instance="a",job="tidegate",slot="tidegate"}'
        values: '1x10 0x20'
      - series: 'tidegate_slot_active{instance="b",job="tidegate",slot="tidegate"}'
        values: '1x10 0x20'
    alert_rule_test:
      - eval_time: 10m
        alertname: TidegateSlotInactive
        exp_alerts: []
      - eval_time: 15m
        alertname: TidegateSlotInactive
        exp_alerts: []
      - eval_time: 17m
        alertname: TidegateSlotInactive
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: critical}
            exp_annotations:
              summary: 'No process reads slot tidegate: WAL accumulates'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotinactive

  - name: one instance has looked a moment before the other took over
    interval: 1m
    input_series:
      - series: 'tidegate_slot_active{instance="a",job="tidegate",slot="tidegate"}'
        values: '0x30'
      - series: 'tidegate_slot_active{instance="b",job="tidegate",slot="tidegate"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 20m
        alertname: TidegateSlotInactive
        exp_alerts: []

  - name: the slot is at risk, then lost
    interval: 1m
    input_series:
      - series: 'tidegate_slot_wal_status{instance="a",job="tidegate",slot="tidegate",status="extended"}'
        values: '1x5 0x20'
      - series: 'tidegate_slot_wal_status{instance="a",job="tidegate",slot="tidegate",status="unreserved"}'
        values: '0x5 1x4 0x20'
      - series: 'tidegate_slot_wal_status{instance="a",job="tidegate",slot="tidegate",status="lost"}'
        values: '0x10 1x20'
    alert_rule_test:
      - eval_time: 4m
        alertname: TidegateSlotAtRisk
        exp_alerts: []
      - eval_time: 7m
        alertname: TidegateSlotAtRisk
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: critical}
            exp_annotations:
              summary: 'The next checkpoint of PostgreSQL may remove WAL that slot tidegate needs. Cause: unknown'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotatrisk
      - eval_time: 7m
        alertname: TidegateSlotLost
        exp_alerts: []
      - eval_time: 12m
        alertname: TidegateSlotLost
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: critical}
            exp_annotations:
              summary: 'Slot tidegate is lost or missing: its unpublished rows are only in the outbox table, so do not delete any'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotlost
      - eval_time: 12m
        alertname: TidegateSlotAtRisk
        exp_alerts: []

  - name: the active instance writes no checkpoint
    interval: 1m
    input_series:
      - series: 'tidegate_checkpoint_age_seconds{instance="a",job="tidegate"}'
        values: '0+60x20'
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x20'
      - series: 'tidegate_slot_unconfirmed_bytes{instance="a",job="tidegate",slot="tidegate"}'
        values: '4096x20'
      - series: 'tidegate_checkpoint_age_seconds{instance="b",job="tidegate"}'
        values: '0x20'
      - series: 'tidegate_active{instance="b",job="tidegate"}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 3m
        alertname: TidegateCheckpointStale
        exp_alerts: []
      - eval_time: 6m
        alertname: TidegateCheckpointStale
        exp_alerts:
          - exp_labels: {job: tidegate, severity: warning}
            exp_annotations:
              summary: 'The active instance of tidegate has written no checkpoint for 6m 0s: nothing is confirmed'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatecheckpointstale

  - name: an idle source needs no checkpoint
    interval: 1m
    input_series:
      - series: 'tidegate_checkpoint_age_seconds{instance="a",job="tidegate"}'
        values: '0+60x20'
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x20'
      - series: 'tidegate_slot_unconfirmed_bytes{instance="a",job="tidegate",slot="tidegate"}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 15m
        alertname: TidegateCheckpointStale
        exp_alerts: []

  - name: a standby writes no checkpoint
    interval: 1m
    input_series:
      - series: 'tidegate_checkpoint_age_seconds{instance="a",job="tidegate"}'
        values: '0+60x20'
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 15m
        alertname: TidegateCheckpointStale
        exp_alerts: []

  - name: one table is suspended while another is copied
    interval: 1m
    input_series:
      - series: 'tidegate_table_state{instance="a",job="tidegate",table="public.piers",state="suspended"}'
        values: '1x10'
      - series: 'tidegate_table_state{instance="a",job="tidegate",table="public.roads",state="copying"}'
        values: '1x10'
    alert_rule_test:
      - eval_time: 4m
        alertname: TidegateTableStalled
        exp_alerts: []
      - eval_time: 6m
        alertname: TidegateTableStalled
        exp_alerts:
          - exp_labels: {job: tidegate, table: public.piers, severity: warning}
            exp_annotations:
              summary: 'Table public.piers of tidegate is not published, or its snapshot does not finish'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatetablestalled

  - name: rows are parked, then very many
    interval: 1m
    input_series:
      - series: 'tidegate_parked_rows{instance="a",job="tidegate"}'
        values: '0x5 3x20 8001x5'
    alert_rule_test:
      - eval_time: 5m
        alertname: TidegateRowsParked
        exp_alerts: []
      - eval_time: 10m
        alertname: TidegateRowsParked
        exp_alerts: []
      - eval_time: 12m
        alertname: TidegateRowsParked
        exp_alerts:
          - exp_labels: {job: tidegate, severity: warning}
            exp_annotations:
              summary: '3 rows of tidegate are parked, or wait behind a parked row'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegaterowsparked-tidegateparkingnearlyfull
      - eval_time: 20m
        alertname: TidegateParkingNearlyFull
        exp_alerts: []
      - eval_time: 28m
        alertname: TidegateParkingNearlyFull
        exp_alerts:
          - exp_labels: {job: tidegate, severity: critical}
            exp_annotations:
              summary: '8001 rows of tidegate are parked or wait behind a parked row: at park.max_rows (10000 by default) the bridge stops publishing'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegaterowsparked-tidegateparkingnearlyfull

  - name: messages are sent again and again
    interval: 1m
    input_series:
      - series: 'tidegate_publish_retries_total{instance="a",job="tidegate",reason="timeout"}'
        values: '0+120x60'
      - series: 'tidegate_publish_retries_total{instance="a",job="tidegate",reason="stream_full"}'
        values: '0+6x60'
    alert_rule_test:
      - eval_time: 10m
        alertname: TidegatePublishRetries
        exp_alerts: []
      - eval_time: 30m
        alertname: TidegatePublishRetries
        exp_alerts:
          - exp_labels: {job: tidegate, reason: timeout, severity: warning}
            exp_annotations:
              summary: 'Messages of tidegate are being retried: timeout'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatepublishretries

  - name: all instances are standbys
    interval: 1m
    input_series:
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x5 0x20'
      - series: 'tidegate_active{instance="b",job="tidegate"}'
        values: '0x25'
    alert_rule_test:
      - eval_time: 5m
        alertname: TidegateNoActiveInstance
        exp_alerts: []
      - eval_time: 9m
        alertname: TidegateNoActiveInstance
        exp_alerts: []
      - eval_time: 10m
        alertname: TidegateNoActiveInstance
        exp_alerts:
          - exp_labels: {job: tidegate, severity: critical}
            exp_annotations:
              summary: 'No instance of tidegate holds the slot or polls: nothing is published'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatenoactiveinstance
      - eval_time: 20m
        alertname: TidegateNoData
        exp_alerts: []

  # Bridge and monitor are one job. These tests list every alert that fires.
  - name: the bridge is down and the monitor reports its slot
    interval: 1m
    input_series:
      - series: 'up{instance="bridge",job="tidegate"}'
        values: '1x10 0x500'
      - series: 'tidegate_active{instance="bridge",job="tidegate"}'
        values: '1x10 stale'
      - series: 'tidegate_build_info{instance="bridge",job="tidegate",version="v1"}'
        values: '1x10 stale'
      - series: 'tidegate_slot_active{instance="bridge",job="tidegate",slot="tidegate"}'
        values: '1x10 stale'
      - series: 'up{instance="monitor",job="tidegate"}'
        values: '1x510'
      - series: 'tidegate_build_info{instance="monitor",job="tidegate",version="v1"}'
        values: '1x510'
      - series: 'tidegate_guard_last_look_timestamp_seconds{instance="monitor",job="tidegate"}'
        values: '0+60x510'
      - series: 'tidegate_slot_active{instance="monitor",job="tidegate",slot="tidegate"}'
        values: '1x10 0x500'
      - series: 'tidegate_slot_cause{cause="bridge_down",instance="monitor",job="tidegate",slot="tidegate"}'
        values: '_x10 1x500'
      - series: 'tidegate_slot_retained_bytes{instance="monitor",job="tidegate",slot="tidegate"}'
        values: '0x10 0+2x35 70x465'
      - series: 'tidegate_slot_safe_bytes{instance="monitor",job="tidegate",slot="tidegate"}'
        values: '100x10 100-2x35 30x465'
    promql_expr_test:
      - eval_time: 10m
        expr: ALERTS{alertstate="firing"}
        exp_samples: []
      - eval_time: 20m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBridgeDown",alertstate="firing",job="tidegate",severity="critical"}'
            value: 1
      - eval_time: 500m # long after the bridge's series have disappeared
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBridgeDown",alertstate="firing",job="tidegate",severity="critical"}'
            value: 1
          - labels: 'ALERTS{alertname="TidegateWALHalfUsed",alertstate="firing",job="tidegate",severity="warning",slot="tidegate"}'
            value: 1

  - name: bridge and monitor both see that WAL piles up
    interval: 1m
    input_series:
      - series: 'up{instance="bridge",job="tidegate"}'
        values: '1x40'
      - series: 'tidegate_active{instance="bridge",job="tidegate"}'
        values: '1x40'
      - series: 'tidegate_build_info{instance="bridge",job="tidegate",version="v1"}'
        values: '1x40'
      - series: 'tidegate_slot_active{instance="bridge",job="tidegate",slot="tidegate"}'
        values: '1x40'
      - series: 'tidegate_slot_retained_bytes{instance="bridge",job="tidegate",slot="tidegate"}'
        values: '0x10 90x30'
      - series: 'tidegate_slot_safe_bytes{instance="bridge",job="tidegate",slot="tidegate"}'
        values: '100x10 10x30'
      - series: 'up{instance="monitor",job="tidegate"}'
        values: '1x40'
      - series: 'tidegate_build_info{instance="monitor",job="tidegate",version="v1"}'
        values: '1x40'
      - series: 'tidegate_slot_active{instance="monitor",job="tidegate",slot="tidegate"}'
        values: '1x40'
      - series: 'tidegate_slot_retained_bytes{instance="monitor",job="tidegate",slot="tidegate"}'
        values: '0x10 91x30'
      - series: 'tidegate_slot_safe_bytes{instance="monitor",job="tidegate",slot="tidegate"}'
        values: '100x10 9x30'
    promql_expr_test:
      - eval_time: 10m
        expr: ALERTS{alertstate="firing"}
        exp_samples: []
      - eval_time: 20m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateWALHalfUsed",alertstate="firing",job="tidegate",severity="warning",slot="tidegate"}'
            value: 1
          - labels: 'ALERTS{alertname="TidegateWALNearlyUsed",alertstate="firing",job="tidegate",severity="critical",slot="tidegate"}'
            value: 1

  - name: the bridge is down and there is no monitor
    interval: 1m
    input_series:
      - series: 'up{instance="a",job="tidegate"}'
        values: '1x10 0x30'
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x10 stale'
      - series: 'tidegate_build_info{instance="a",job="tidegate",version="v1"}'
        values: '1x10 stale'
      - series: 'tidegate_slot_active{instance="a",job="tidegate",slot="tidegate"}'
        values: '1x10 stale'
      - series: 'up{instance="other",job="else"}'
        values: '0x40'
    promql_expr_test:
      - eval_time: 14m
        expr: ALERTS{alertstate="firing"}
        exp_samples: []
      - eval_time: 20m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBridgeDown",alertstate="firing",job="tidegate",severity="critical"}'
            value: 1

  - name: the standby and the monitor do not answer
    interval: 1m
    input_series:
      - series: 'up{instance="a",job="tidegate"}'
        values: '1x40'
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x40'
      - series: 'tidegate_build_info{instance="a",job="tidegate",version="v1"}'
        values: '1x40'
      - series: 'up{instance="b",job="tidegate"}'
        values: '1x5 0x40'
      - series: 'tidegate_active{instance="b",job="tidegate"}'
        values: '0x5 stale'
      - series: 'tidegate_build_info{instance="b",job="tidegate",version="v1"}'
        values: '1x5 stale'
      - series: 'up{instance="monitor",job="tidegate"}'
        values: '1x5 0x40'
      - series: 'tidegate_build_info{instance="monitor",job="tidegate",version="v1"}'
        values: '1x5 stale'
    alert_rule_test:
      - eval_time: 5m
        alertname: TidegateInstanceDown
        exp_alerts: []
      - eval_time: 12m
        alertname: TidegateInstanceDown
        exp_alerts:
          - exp_labels: {job: tidegate, instance: b, severity: warning}
            exp_annotations:
              summary: 'Instance b of tidegate does not answer'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateinstancedown
          - exp_labels: {job: tidegate, instance: monitor, severity: warning}
            exp_annotations:
              summary: 'Instance monitor of tidegate does not answer'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateinstancedown

  - name: Prometheus scrapes no bridge any more
    interval: 1m
    input_series:
      - series: 'up{instance="a",job="tidegate"}'
        values: '1x5 stale'
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x5 stale'
    alert_rule_test:
      - eval_time: 12m
        alertname: TidegateBridgeDown
        exp_alerts:
          - exp_labels: {job: tidegate, severity: critical}
            exp_annotations:
              summary: 'No instance of tidegate stays up: the bridge is down'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatebridgedown
      - eval_time: 12m
        alertname: TidegateNoData
        exp_alerts: []
      - eval_time: 6h15m
        alertname: TidegateNoData
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: 'Prometheus has no metrics of any tidegate instance'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatenodata

  - name: one bridge of two does not answer
    interval: 1m
    input_series:
      - series: 'tidegate_active{instance="a",job="one"}'
        values: '1x5 stale'
      - series: 'tidegate_active{instance="b",job="one"}'
        values: '0x5 stale'
      - series: 'tidegate_active{instance="c",job="two"}'
        values: '1x40'
      - series: 'up{instance="a",job="one"}'
        values: '1x5 0x40'
      - series: 'up{instance="b",job="one"}'
        values: '1x5 0x40'
      - series: 'up{instance="c",job="two"}'
        values: '1x40'
      - series: 'up{instance="d",job="two"}'
        values: '0x40'
    alert_rule_test:
      - eval_time: 9m
        alertname: TidegateBridgeDown
        exp_alerts: []
      - eval_time: 12m
        alertname: TidegateBridgeDown
        exp_alerts:
          - exp_labels: {job: one, severity: critical}
            exp_annotations:
              summary: 'No instance of one stays up: the bridge is down'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatebridgedown

  - name: the monitor has never reached PostgreSQL
    interval: 1m
    input_series:
      - series: 'tidegate_guard_last_look_timestamp_seconds{instance="bridge",job="tidegate"}'
        values: '0+60x20'
      - series: 'tidegate_guard_last_look_timestamp_seconds{instance="monitor",job="tidegate"}'
        values: '0x20'
    alert_rule_test:
      - eval_time: 7m
        alertname: TidegateSlotNotSeen
        exp_alerts: []
      - eval_time: 9m
        alertname: TidegateSlotNotSeen
        exp_alerts:
          - exp_labels: {job: tidegate, severity: warning}
            exp_annotations:
              summary: 'An instance or the monitor of tidegate cannot read the replication slots, or count a polled outbox'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotnotseen

  - name: an instance that restarts repeatedly is rarely scraped
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{instance="a",job="tidegate"}'
        values: '0 stale _ 1 stale _ 2 stale _ 3 stale _ 4 stale _'
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1 stale _ 1 stale _ 1 stale _ 1 stale _ 1 stale _'
      - series: 'tidegate_active{instance="b",job="tidegate"}'
        values: '1x15'
    alert_rule_test:
      - eval_time: 14m
        alertname: TidegateRestarting
        exp_alerts:
          - exp_labels: {job: tidegate, instance: a, severity: critical}
            exp_annotations:
              summary: 'Instance a of tidegate has restarted 4 times in 15 minutes: its last log line says why'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegaterestarting

  - name: an instance restarts
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{instance="a",job="tidegate"}'
        values: '0x5 1 2 3 4x20'
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x30'
      - series: 'process_start_time_seconds{instance="other",job="else"}'
        values: '0+1x30'
      - series: 'process_start_time_seconds{instance="b",job="tidegate"}'
        values: '0x10 1x20'
      - series: 'tidegate_active{instance="b",job="tidegate"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 7m
        alertname: TidegateRestarting
        exp_alerts: []
      - eval_time: 13m
        alertname: TidegateRestarting
        exp_alerts:
          - exp_labels: {job: tidegate, instance: a, severity: critical}
            exp_annotations:
              summary: 'Instance a of tidegate has restarted 4 times in 15 minutes: its last log line says why'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegaterestarting
      - eval_time: 29m
        alertname: TidegateRestarting
        exp_alerts: []

  - name: a consumer restarts again and again
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{instance="a",job="tidegate"}'
        values: '0+1x14'
      - series: 'tidegate_build_info{instance="a",job="tidegate",version="v1"}'
        values: '1x14'
    alert_rule_test:
      - eval_time: 12m
        alertname: TidegateRestartLoop
        exp_alerts: []
      - eval_time: 13m
        alertname: TidegateRestartLoop
        exp_alerts:
          - exp_labels: {job: tidegate, instance: a, severity: warning}
            exp_annotations:
              summary: 'Process a of tidegate has restarted 13 times in 15 minutes: its last log line says why'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegaterestartloop

  - name: retained WAL approaches the limit
    interval: 1m
    input_series:
      - series: 'tidegate_slot_eta_seconds{instance="a",job="tidegate",slot="tidegate"}'
        values: '100000x20 80000x20 14000x20'
      - series: 'tidegate_slot_eta_seconds{instance="b",job="tidegate",slot="tidegate"}'
        values: '_x3 NaN'
    alert_rule_test:
      - eval_time: 20m
        alertname: TidegateWALFullInADay
        exp_alerts: []
      - eval_time: 45m
        alertname: TidegateWALFullInFourHours
        exp_alerts: []
      - eval_time: 35m
        alertname: TidegateWALFullInADay
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: warning}
            exp_annotations:
              summary: 'Slot tidegate reaches its WAL limit in 22h 13m 20s at the current growth'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatewalfullinaday-tidegatewalfullinfourhours
      - eval_time: 50m
        alertname: TidegateWALFullInFourHours
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: critical}
            exp_annotations:
              summary: 'Slot tidegate reaches its WAL limit in 3h 53m 20s at the current growth. Cause: unknown'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatewalfullinaday-tidegatewalfullinfourhours

  - name: the oldest row waits
    interval: 1m
    input_series:
      - series: 'outbox_oldest_unpublished_age_seconds{instance="a",job="tidegate"}'
        values: '0x10 60+60x30'
    alert_rule_test:
      - eval_time: 10m
        alertname: TidegateOldestUnpublished
        exp_alerts: []
      - eval_time: 20m
        alertname: TidegateOldestUnpublishedLong
        exp_alerts: []
      - eval_time: 20m
        alertname: TidegateOldestUnpublished
        exp_alerts:
          - exp_labels: {job: tidegate, severity: warning}
            exp_annotations:
              summary: 'A committed row of tidegate has not been published for 10m 0s'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateoldestunpublished-tidegateoldestunpublishedlong
      - eval_time: 29m
        alertname: TidegateOldestUnpublishedLong
        exp_alerts:
          - exp_labels: {job: tidegate, severity: critical}
            exp_annotations:
              summary: 'A committed row of tidegate has not been published for 19m 0s'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateoldestunpublished-tidegateoldestunpublishedlong

  - name: the publication was altered
    interval: 1m
    input_series:
      - series: 'tidegate_slot_cause{cause="long_transaction",instance="a",job="tidegate",slot="tidegate"}'
        values: '1x20'
      - series: 'tidegate_slot_cause{cause="drift",instance="b",job="tidegate",slot="tidegate"}'
        values: '_x10 1x5 _x5'
    alert_rule_test:
      - eval_time: 9m
        alertname: TidegateDrift
        exp_alerts: []
      - eval_time: 12m
        alertname: TidegateDrift
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: critical}
            exp_annotations:
              summary: 'The publication of slot tidegate leaves out outbox rows'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatedrift

  - name: heartbeats do not come back
    interval: 1m
    input_series:
      - series: 'tidegate_heartbeat_seconds{instance="a",job="tidegate",slot="tidegate"}'
        values: '1x10 60+60x20'
    alert_rule_test:
      - eval_time: 10m
        alertname: TidegateHeartbeatLate
        exp_alerts: []
      - eval_time: 16m
        alertname: TidegateHeartbeatLate
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: critical}
            exp_annotations:
              summary: 'No heartbeat has come back through slot tidegate for 6m 0s: rows are delayed too'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateheartbeatlate

  - name: maintenance does not succeed any more
    interval: 1m
    input_series:
      - series: 'tidegate_maintain_last_success_timestamp_seconds{instance="a",job="tidegate"}'
        values: '0x600'
    alert_rule_test:
      - eval_time: 6h30m
        alertname: TidegateMaintainFails
        exp_alerts: []
      - eval_time: 7h5m
        alertname: TidegateMaintainFails
        exp_alerts:
          - exp_labels: {job: tidegate, severity: warning}
            exp_annotations:
              summary: 'Published rows of tidegate are no longer deleted: the outbox grows'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatemaintainfails

  - name: no partitions are created ahead
    interval: 1m
    input_series:
      - series: 'tidegate_maintain_partitions_ahead{instance="a",job="tidegate",table="public.outbox"}'
        values: '2x60 1x120'
    alert_rule_test:
      - eval_time: 100m
        alertname: TidegatePartitionsEnd
        exp_alerts: []
      - eval_time: 125m
        alertname: TidegatePartitionsEnd
        exp_alerts:
          - exp_labels: {job: tidegate, table: public.outbox, severity: warning}
            exp_annotations:
              summary: 'Future partitions of outbox public.outbox: 1. Later rows go to the default partition'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatepartitionsend

  - name: restart_lsn stands still for an hour while WAL grows
    interval: 1m
    input_series:
      - series: 'tidegate_slot_retained_bytes{instance="a",job="tidegate",slot="tidegate"}'
        values: '0+10485760x90'
      - series: 'tidegate_slot_restart_lsn{instance="a",job="tidegate",slot="tidegate"}'
        values: '5000x60 6000+1000x29'
      - series: 'tidegate_slot_growth_bytes_per_second{instance="a",job="tidegate",slot="tidegate"}'
        values: '174762x90'
      - series: 'tidegate_slot_active{instance="a",job="tidegate",slot="tidegate"}'
        values: '1x90'
      - series: 'tidegate_slot_retained_bytes{instance="a",job="tidegate",slot="other"}'
        values: '0+10485760x90'
      - series: 'tidegate_slot_restart_lsn{instance="a",job="tidegate",slot="other"}'
        values: '5000x60 6000+1000x29'
      - series: 'tidegate_slot_growth_bytes_per_second{instance="a",job="tidegate",slot="other"}'
        values: '174762x90'
      - series: 'tidegate_slot_active{instance="a",job="tidegate",slot="other"}'
        values: '1x90'
      - series: 'tidegate_slot_cause{instance="a",job="tidegate",slot="tidegate",cause="long_transaction"}'
        values: '1x90'
      - series: 'tidegate_slot_cause{instance="a",job="tidegate",slot="tidegate",cause="bridge_slow"}'
        values: '1x90'
    alert_rule_test:
      - eval_time: 34m
        alertname: TidegateSlotStalled
        exp_alerts: []
      - eval_time: 35m
        alertname: TidegateSlotStalled
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: warning}
            exp_annotations:
              summary: 'Slot tidegate has released no WAL for 30 minutes, and retains 350MiB. Cause: bridge_slow long_transaction'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotstalled
          - exp_labels: {job: tidegate, slot: other, severity: warning}
            exp_annotations:
              summary: 'Slot other has released no WAL for 30 minutes, and retains 350MiB. Cause: unknown'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotstalled
      - eval_time: 61m
        alertname: TidegateSlotStalled
        exp_alerts: []

  - name: a slot that moves, is idle after a burst, retains little or is inactive is not stalled
    interval: 1m
    input_series:
      - series: 'tidegate_slot_retained_bytes{instance="a",job="tidegate",slot="moves"}'
        values: '0+10485760x90'
      - series: 'tidegate_slot_restart_lsn{instance="a",job="tidegate",slot="moves"}'
        values: '5000+1000x90'
      - series: 'tidegate_slot_growth_bytes_per_second{instance="a",job="tidegate",slot="moves"}'
        values: '174762x90'
      - series: 'tidegate_slot_active{instance="a",job="tidegate",slot="moves"}'
        values: '1x90'
      - series: 'tidegate_slot_retained_bytes{instance="a",job="tidegate",slot="idle"}'
        values: '1000000000x90'
      - series: 'tidegate_slot_restart_lsn{instance="a",job="tidegate",slot="idle"}'
        values: '5000x90'
      - series: 'tidegate_slot_growth_bytes_per_second{instance="a",job="tidegate",slot="idle"}'
        values: '3000000x5 0x84'
      - series: 'tidegate_slot_active{instance="a",job="tidegate",slot="idle"}'
        values: '1x90'
      - series: 'tidegate_slot_retained_bytes{instance="a",job="tidegate",slot="little"}'
        values: '0+1000x90'
      - series: 'tidegate_slot_restart_lsn{instance="a",job="tidegate",slot="little"}'
        values: '5000x90'
      - series: 'tidegate_slot_growth_bytes_per_second{instance="a",job="tidegate",slot="little"}'
        values: '16x90'
      - series: 'tidegate_slot_active{instance="a",job="tidegate",slot="little"}'
        values: '1x90'
      - series: 'tidegate_slot_retained_bytes{instance="a",job="tidegate",slot="inactive"}'
        values: '0+10485760x90'
      - series: 'tidegate_slot_restart_lsn{instance="a",job="tidegate",slot="inactive"}'
        values: '5000x90'
      - series: 'tidegate_slot_growth_bytes_per_second{instance="a",job="tidegate",slot="inactive"}'
        values: '174762x90'
      - series: 'tidegate_slot_active{instance="a",job="tidegate",slot="inactive"}'
        values: '0x90'
    alert_rule_test:
      - eval_time: 35m
        alertname: TidegateSlotStalled
        exp_alerts: []
      - eval_time: 90m
        alertname: TidegateSlotStalled
        exp_alerts: []

  - name: one problem passes, and one lasts
    interval: 1m
    input_series:
      - series: 'tidegate_problem{instance="a",job="tidegate",name="nats"}'
        values: '1x2 stale'
      - series: 'tidegate_problem{instance="a",job="tidegate",name="publish"}'
        values: '1x20 stale'
      - series: 'tidegate_problem{instance="b",job="tidegate",name="publish"}'
        values: '1x20 stale'
    alert_rule_test:
      - eval_time: 2m
        alertname: TidegateProblem
        exp_alerts: []
      - eval_time: 5m
        alertname: TidegateProblem
        exp_alerts:
          - exp_labels: {job: tidegate, name: publish, severity: critical}
            exp_annotations:
              summary: 'An instance of tidegate cannot publish or confirm: publish'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateproblem
      - eval_time: 21m
        alertname: TidegateProblem
        exp_alerts: []

  - name: a transaction updates the row that it has inserted
    interval: 1m
    input_series:
      - series: 'tidegate_restriction{instance="a",job="tidegate",name="stale"}'
        values: '_x5 1x30'
    alert_rule_test:
      - eval_time: 4m
        alertname: TidegateStaleEvents
        exp_alerts: []
      - eval_time: 5m
        alertname: TidegateStaleEvents
        exp_alerts:
          - exp_labels: {job: tidegate, severity: critical}
            exp_annotations:
              summary: 'Events of tidegate lack an update that the inserting transaction has made; tidegate status names the row. Write each row once, or switch to polling'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatestaleevents
      - eval_time: 30m
        alertname: TidegateRestricted
        exp_alerts: []

  - name: restrictions last
    interval: 1m
    input_series:
      - series: 'tidegate_restriction{instance="a",job="tidegate",name="gap"}'
        values: '1x30'
      - series: 'tidegate_restriction{instance="a",job="tidegate",name="parked"}'
        values: '1x30'
      - series: 'tidegate_restriction{instance="a",job="tidegate",name="tables"}'
        values: '1x30'
    alert_rule_test:
      - eval_time: 14m
        alertname: TidegateRestricted
        exp_alerts: []
      - eval_time: 15m
        alertname: TidegateRestricted
        exp_alerts:
          - exp_labels: {job: tidegate, name: gap, severity: warning}
            exp_annotations:
              summary: 'An instance of tidegate publishes with a restriction: gap'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegaterestricted

  - name: beside a healthy bridge, one vanishes and one stays down
    interval: 1m
    input_series:
      - series: 'up{instance="old",job="tidegate",namespace="healthy"}'
        values: '1x5 stale'
      - series: 'tidegate_active{instance="old",job="tidegate",namespace="healthy"}'
        values: '1x5 stale'
      - series: 'tidegate_guard_last_look_timestamp_seconds{instance="old",job="tidegate",namespace="healthy"}'
        values: '0+60x5 stale'
      - series: 'up{instance="new",job="tidegate",namespace="healthy"}'
        values: '_x7 1x500'
      - series: 'tidegate_active{instance="new",job="tidegate",namespace="healthy"}'
        values: '_x7 1x500'
      - series: 'up{instance="a",job="tidegate",namespace="gone"}'
        values: '1x5 stale'
      - series: 'tidegate_active{instance="a",job="tidegate",namespace="gone"}'
        values: '1x5 stale'
      - series: 'up{instance="a",job="tidegate",namespace="down"}'
        values: '1x5 0x500'
      - series: 'tidegate_active{instance="a",job="tidegate",namespace="down"}'
        values: '1x5 stale'
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 12m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidegateBridgeDown",namespace="gone"}', value: 1}
          - {labels: '{alertname="TidegateBridgeDown",namespace="down"}', value: 1}
      - eval_time: 8h
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidegateBridgeDown",namespace="down"}', value: 1}

  - name: monitor and maintenance vanish in one environment, and are replaced in another
    interval: 1m
    input_series:
      - series: 'up{instance="bridge",job="tidegate",namespace="gone"}'
        values: '1x400'
      - series: 'tidegate_active{instance="bridge",job="tidegate",namespace="gone"}'
        values: '1x400'
      - series: 'tidegate_guard_last_look_timestamp_seconds{instance="bridge",job="tidegate",namespace="gone"}'
        values: '0+60x400'
      - series: 'up{instance="monitor",job="tidegate",namespace="gone"}'
        values: '1x5 stale'
      - series: 'tidegate_guard_last_look_timestamp_seconds{instance="monitor",job="tidegate",namespace="gone"}'
        values: '0+60x5 stale'
      - series: 'tidegate_guard_last_look_timestamp_seconds{instance="old-monitor",job="tidegate",namespace="healthy"}'
        values: '0+60x5 stale'
      - series: 'up{instance="monitor",job="tidegate",namespace="healthy"}'
        values: '_x7 1x400'
      - series: 'tidegate_guard_last_look_timestamp_seconds{instance="monitor",job="tidegate",namespace="healthy"}'
        values: '_x7 420+60x400'
      - series: 'up{instance="maintain",job="tidegate",namespace="gone"}'
        values: '1x5 stale'
      - series: 'tidegate_maintain_last_success_timestamp_seconds{instance="maintain",job="tidegate",namespace="gone"}'
        values: '0+60x5 stale'
      - series: 'tidegate_maintain_last_success_timestamp_seconds{instance="old-maintain",job="tidegate",namespace="healthy"}'
        values: '0+60x5 stale'
      - series: 'up{instance="maintain",job="tidegate",namespace="healthy"}'
        values: '_x7 1x400'
      - series: 'tidegate_maintain_last_success_timestamp_seconds{instance="maintain",job="tidegate",namespace="healthy"}'
        values: '_x7 420+60x400'
    alert_rule_test:
      - eval_time: 10m
        alertname: TidegateMonitorGone
        exp_alerts: []
      - eval_time: 6h15m
        alertname: TidegateMonitorGone
        exp_alerts: []
      - eval_time: 12m
        alertname: TidegateMonitorGone
        exp_alerts:
          - exp_labels: {job: tidegate, namespace: gone, severity: warning}
            exp_annotations:
              summary: 'The monitor of tidegate is down or gone: no alert warns of WAL if the bridge stops'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatemonitorgone-tidegatemaintaingone
      - eval_time: 10m
        alertname: TidegateMaintainGone
        exp_alerts: []
      - eval_time: 6h15m
        alertname: TidegateMaintainGone
        exp_alerts: []
      - eval_time: 12m
        alertname: TidegateMaintainGone
        exp_alerts:
          - exp_labels: {job: tidegate, namespace: gone, severity: warning}
            exp_annotations:
              summary: 'The maintenance of tidegate is gone. If it was removed on purpose, this alert ends after 6 hours'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatemonitorgone-tidegatemaintaingone

  - name: only the active instance knows how many rows are parked
    interval: 1m
    input_series:
      - series: 'tidegate_active{instance="a",job="tidegate",namespace="parked"}'
        values: '1x10'
      - series: 'tidegate_parked_rows{instance="a",job="tidegate",namespace="parked"}'
        values: '3x10'
      - series: 'tidegate_active{instance="b",job="tidegate",namespace="parked"}'
        values: '0x10'
      - series: 'tidegate_parked_rows{instance="b",job="tidegate",namespace="parked"}'
        values: '0x10'
      - series: 'tidegate_active{instance="a",job="tidegate",namespace="released"}'
        values: '1x10'
      - series: 'tidegate_parked_rows{instance="a",job="tidegate",namespace="released"}'
        values: '0x10'
      - series: 'tidegate_active{instance="b",job="tidegate",namespace="released"}'
        values: '0x10'
      - series: 'tidegate_parked_rows{instance="b",job="tidegate",namespace="released"}'
        values: '9000x10'
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidegateRowsParked",namespace="parked"}', value: 1}

  - name: consumers of a stream with a max_age of 40 minutes
    interval: 1m
    input_series:
      - series: 'tidegate_consumer_oldest_unread_timestamp_seconds{job="tidegate",stream="S",consumer="stuck"}'
        values: '_ 60x60'
      - series: 'tidegate_consumer_max_age_seconds{job="tidegate",stream="S",consumer="stuck"}'
        values: '2400x60'
      - series: 'tidegate_consumer_failing_events{job="tidegate",stream="S",consumer="stuck"}'
        values: '1x60'
      # It has stopped, but the bridge sees that it has read everything.
      - series: 'tidegate_consumer_behind_events{job="tidegate",stream="S",consumer="idle",kind="inbox"}'
        values: '0x60'
      - series: 'tidegate_consumer_max_age_seconds{job="tidegate",stream="S",consumer="idle"}'
        values: '2400x60'
      - series: 'tidegate_inbox_read_until_timestamp_seconds{job="app",stream="S",consumer="idle"}'
        values: '0 60 0 stale'
      - series: 'tidegate_inbox_max_age_seconds{job="app",stream="S",consumer="idle"}'
        values: '0 2400 0 stale'
      - series: 'tidegate_inbox_read_until_timestamp_seconds{job="app",stream="S",consumer="gone"}'
        values: '0 60 0 stale'
      - series: 'tidegate_inbox_max_age_seconds{job="app",stream="S",consumer="gone"}'
        values: '0 2400 0 stale'
      # A new pod has replaced the first.
      - series: 'tidegate_inbox_read_until_timestamp_seconds{job="app",stream="S",consumer="fine",instance="a"}'
        values: '0 60 stale'
      - series: 'tidegate_inbox_read_until_timestamp_seconds{job="app",stream="S",consumer="fine",instance="b"}'
        values: '0+60x60'
      - series: 'tidegate_inbox_max_age_seconds{job="app",stream="S",consumer="fine",instance="b"}'
        values: '2400x60'
    alert_rule_test:
      - eval_time: 15m
        alertname: TidegateConsumerStalled
        exp_alerts: []
      - eval_time: 17m
        alertname: TidegateConsumerStalled
        exp_alerts:
          - exp_labels: {job: tidegate, stream: S, consumer: stuck, severity: warning}
            exp_annotations:
              summary: 'Consumer stuck of S is not moving on'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerstalled-tidegateconsumerfailing
          - exp_labels: {job: app, stream: S, consumer: gone, severity: warning}
            exp_annotations:
              summary: 'Consumer gone of S is not moving on'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerstalled-tidegateconsumerfailing
      - eval_time: 14m
        alertname: TidegateConsumerFailing
        exp_alerts: []
      - eval_time: 16m
        alertname: TidegateConsumerFailing
        exp_alerts:
          - exp_labels: {job: tidegate, stream: S, consumer: stuck, severity: warning}
            exp_annotations:
              summary: 'Consumer stuck of S fails on events'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerstalled-tidegateconsumerfailing
      - eval_time: 20m
        alertname: TidegateUnreadEventsAgeing
        exp_alerts: []
      - eval_time: 22m
        alertname: TidegateUnreadEventsAgeing
        exp_alerts:
          - exp_labels: {job: tidegate, stream: S, consumer: stuck, severity: warning}
            exp_annotations:
              summary: 'Consumer stuck of S is behind by 52.5% of max_age'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateunreadeventsageing-tidegateunreadeventsexpiring
          - exp_labels: {job: app, stream: S, consumer: gone, severity: warning}
            exp_annotations:
              summary: 'Consumer gone of S is behind by 52.5% of max_age'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateunreadeventsageing-tidegateunreadeventsexpiring
      - eval_time: 32m
        alertname: TidegateUnreadEventsExpiring
        exp_alerts: []
      - eval_time: 34m
        alertname: TidegateUnreadEventsExpiring
        exp_alerts:
          - exp_labels: {job: tidegate, stream: S, consumer: stuck, severity: critical}
            exp_annotations:
              summary: 'Consumer stuck of S is about to lose unread events, or has lost some'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateunreadeventsageing-tidegateunreadeventsexpiring
          - exp_labels: {job: app, stream: S, consumer: gone, severity: critical}
            exp_annotations:
              summary: 'Consumer gone of S is about to lose unread events, or has lost some'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateunreadeventsageing-tidegateunreadeventsexpiring

  - name: a pause pages only if it outlasts max_age
    interval: 1m
    input_series:
      - series: 'tidegate_consumer_oldest_unread_timestamp_seconds{job="tidegate",stream="S",consumer="short"}'
        values: '0x40'
      - series: 'tidegate_consumer_max_age_seconds{job="tidegate",stream="S",consumer="short"}'
        values: '86400x40'
      - series: 'tidegate_consumer_paused_until_timestamp_seconds{job="tidegate",stream="S",consumer="short"}'
        values: '1800x40'
      - series: 'tidegate_consumer_oldest_unread_timestamp_seconds{job="tidegate",stream="S",consumer="long"}'
        values: '0x40'
      - series: 'tidegate_consumer_max_age_seconds{job="tidegate",stream="S",consumer="long"}'
        values: '86400x40'
      - series: 'tidegate_consumer_paused_until_timestamp_seconds{job="tidegate",stream="S",consumer="long"}'
        values: '90000x40'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, consumer) (ALERTS{alertstate="firing",consumer!=""})
        exp_samples:
          - {labels: '{alertname="TidegateUnreadEventsExpiring",consumer="long"}', value: 1}
      - eval_time: 36m
        expr: count by (alertname, consumer) (ALERTS{alertstate="firing",consumer!=""})
        exp_samples:
          - {labels: '{alertname="TidegateUnreadEventsExpiring",consumer="long"}', value: 1}
          - {labels: '{alertname="TidegateConsumerStalled",consumer="short"}', value: 1}

  - name: a new consumer pages only if it does not catch up
    interval: 1m
    input_series:
      - series: 'tidegate_consumer_oldest_unread_timestamp_seconds{job="tidegate",stream="S",consumer="fast"}'
        values: '-86000+60x9'
      - series: 'tidegate_consumer_max_age_seconds{job="tidegate",stream="S",consumer="fast"}'
        values: '86400x9'
      - series: 'tidegate_consumer_catching_up{job="tidegate",stream="S",consumer="fast"}'
        values: '1x9'
      - series: 'tidegate_consumer_oldest_unread_timestamp_seconds{job="tidegate",stream="S",consumer="slow"}'
        values: '-86000+60x9'
      - series: 'tidegate_consumer_max_age_seconds{job="tidegate",stream="S",consumer="slow"}'
        values: '86400x9'
      - series: 'tidegate_consumer_catching_up{job="tidegate",stream="S",consumer="slow"}'
        values: '1 1 stale'
    promql_expr_test:
      - eval_time: 3m
        expr: count by (alertname, consumer) (ALERTS{alertstate="firing",consumer!=""})
        exp_samples:
          - {labels: '{alertname="TidegateUnreadEventsExpiring",consumer="slow"}', value: 1}
          - {labels: '{alertname="TidegateUnreadEventsAgeing",consumer="slow"}', value: 1}

  - name: so does a new inbox that reports itself
    interval: 1m
    input_series:
      - series: 'tidegate_inbox_read_until_timestamp_seconds{job="app",stream="S",consumer="fast"}'
        values: '_x50 1+90x9'
      - series: 'tidegate_inbox_max_age_seconds{job="app",stream="S",consumer="fast"}'
        values: '_x50 3100x9'
      - series: 'tidegate_inbox_read_until_timestamp_seconds{job="app",stream="S",consumer="slow"}'
        values: '_x50 1+50x9'
      - series: 'tidegate_inbox_max_age_seconds{job="app",stream="S",consumer="slow"}'
        values: '_x50 3100x9'
    alert_rule_test:
      - eval_time: 51m
        alertname: TidegateUnreadEventsExpiring
        exp_alerts: []
    promql_expr_test:
      - eval_time: 57m
        expr: count by (alertname, consumer) (ALERTS{alertstate="firing",consumer!=""})
        exp_samples:
          - {labels: '{alertname="TidegateUnreadEventsExpiring",consumer="slow"}', value: 1}
          - {labels: '{alertname="TidegateUnreadEventsAgeing",consumer="slow"}', value: 1}

  - name: losses outlast a restart of the bridge
    interval: 1m
    input_series:
      - series: 'tidegate_consumer_lost_events{job="tidegate",stream="S",consumer="late"}'
        values: '20x5 stale'
      - series: 'tidegate_consumer_given_up_events{job="tidegate",stream="S",consumer="picky"}'
        values: '1x5 stale'
      - series: 'tidegate_consumers_unseen{job="tidegate"}'
        values: '1x70'
    promql_expr_test:
      - eval_time: 12m
        expr: count by (alertname, consumer) (ALERTS{alertstate="firing",consumer!=""})
        exp_samples:
          - {labels: '{alertname="TidegateUnreadEventsExpiring",consumer="late"}', value: 1}
          - {labels: '{alertname="TidegateEventsGivenUp",consumer="picky"}', value: 1}
    alert_rule_test:
      - eval_time: 0m
        alertname: TidegateEventsGivenUp
        exp_alerts:
          - exp_labels: {job: tidegate, stream: S, consumer: picky, severity: warning}
            exp_annotations:
              summary: 'NATS has given up events of consumer picky of S'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateeventsgivenup
      - eval_time: 20m
        alertname: TidegateEventsGivenUp
        exp_alerts: []
      - eval_time: 20m
        alertname: TidegateUnreadEventsExpiring
        exp_alerts: []
      - eval_time: 59m
        alertname: TidegateConsumersUnseen
        exp_alerts: []
      - eval_time: 61m
        alertname: TidegateConsumersUnseen
        exp_alerts:
          - exp_labels: {job: tidegate, severity: warning}
            exp_annotations:
              summary: 'tidegate cannot see all consumers, and would not notice their losses'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumersunseen

  - name: an inbox misses events before its first scrape, later, or never
    interval: 1m
    input_series:
      - series: 'tidegate_inbox_missed_total{job="app",stream="S",consumer="first"}'
        values: '3x380'
      - series: 'tidegate_inbox_missed_total{job="app",stream="S",consumer="later"}'
        values: '0x5 3x375'
      - series: 'tidegate_inbox_missed_total{job="app",stream="S",consumer="never"}'
        values: '0x380'
    alert_rule_test:
      - eval_time: 5h
        alertname: TidegateInboxMissedEvents
        exp_alerts:
          - exp_labels: {job: app, stream: S, consumer: first, severity: warning}
            exp_annotations:
              summary: 'Consumer first of S may have lost events'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateinboxmissedevents
          - exp_labels: {job: app, stream: S, consumer: later, severity: warning}
            exp_annotations:
              summary: 'Consumer later of S may have lost events'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateinboxmissedevents
      - eval_time: 370m
        alertname: TidegateInboxMissedEvents
        exp_alerts: []

  - name: verification stops after ten minutes, or the outbox is only idle
    interval: 1m
    input_series:
      - series: 'outbox_rows_relayed_total{instance="a",job="tidegate"}'
        values: '0+10x120'
      - series: 'outbox_rows_relayed_total{instance="a",job="quiet"}'
        values: '10x120'
      - series: 'tidegate_verified_timestamp_seconds{instance="a",job="tidegate",table="large"}'
        values: '0+60x10 600x89 6060+60x19'
      - series: 'tidegate_unverified{instance="a",job="tidegate",table="large",reason="no_index"}'
        values: '_x11 1x89 stale'
      - series: 'tidegate_verified_timestamp_seconds{instance="a",job="tidegate",table="lower_ids"}'
        values: '0+60x10 600x29 stale'
      - series: 'tidegate_unverified_rows_total{instance="a",job="tidegate",table="lower_ids"}'
        values: '_x11 10+10x29 stale'
      - series: 'tidegate_unverified_rows_total{instance="b",job="tidegate",table="lower_ids"}'
        values: '_x42 320+10x78'
      - series: 'tidegate_verified_timestamp_seconds{instance="a",job="tidegate",table="idle"}'
        values: '0+60x10 600x109'
      - series: 'tidegate_unverified_rows_total{instance="a",job="tidegate",table="idle"}'
        values: '5x120'
      - series: 'tidegate_unverified{instance="a",job="tidegate",table="idle",reason="removed"}'
        values: '1x120'
      - series: 'tidegate_verified_timestamp_seconds{instance="a",job="tidegate",table="one_job"}'
        values: '0+60x10 600x109'
      - series: 'tidegate_unverified_rows_total{instance="a",job="tidegate",table="one_job"}'
        values: '5x20 305x99'
      - series: 'tidegate_verified_timestamp_seconds{instance="a",job="tidegate",table="pool"}'
        values: '0+60x120'
      - series: 'tidegate_unverified_rows_total{instance="a",job="tidegate",table="pool"}'
        values: '1+5x120'
      - series: 'tidegate_unverified{instance="a",job="tidegate",table="never",reason="no_index"}'
        values: '1x120'
      - series: 'tidegate_verified_timestamp_seconds{instance="a",job="tidegate",table="switched_off"}'
        values: '0+60x10 stale'
      - series: 'tidegate_unverified{instance="a",job="tidegate",table="switched_off",reason="off"}'
        values: '_x11 1x109'
      - series: 'tidegate_verified_timestamp_seconds{instance="a",job="quiet",table="large"}'
        values: '0+60x10 600x109'
      - series: 'tidegate_unverified{instance="a",job="quiet",table="large",reason="no_index"}'
        values: '_x11 1x109'
    alert_rule_test:
      - eval_time: 69m
        alertname: TidegateVerificationStopped
        exp_alerts: []
      - eval_time: 75m
        alertname: TidegateVerificationStopped
        exp_alerts:
          - exp_labels: {job: tidegate, table: large, severity: warning}
            exp_annotations:
              summary: 'New rows of outbox large of tidegate have not been verified for an hour, although events flow'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateverificationstopped
          - exp_labels: {job: tidegate, table: lower_ids, severity: warning}
            exp_annotations:
              summary: 'New rows of outbox lower_ids of tidegate have not been verified for an hour, although events flow'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateverificationstopped
      - eval_time: 110m
        alertname: TidegateVerificationStopped
        exp_alerts:
          - exp_labels: {job: tidegate, table: lower_ids, severity: warning}
            exp_annotations:
              summary: 'New rows of outbox lower_ids of tidegate have not been verified for an hour, although events flow'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateverificationstopped

  - name: three sources cannot connect
    interval: 1m
    input_series:
      - series: 'tidegate_connection_fault{instance="a",job="one",side="nats",reason="unavailable"}'
        values: '1x5'
      - series: 'tidegate_connection_fault{instance="a",job="two",side="postgres",reason="unavailable"}'
        values: '1x5'
      - series: 'tidegate_connection_fault{instance="a",job="three",side="nats",reason="login"}'
        values: '1x5'
    alert_rule_test:
      - eval_time: 1m
        alertname: TidegateNATSDown
        exp_alerts: []
      - eval_time: 1m
        alertname: TidegatePostgresDown
        exp_alerts: []
      - eval_time: 1m
        alertname: TidegateLoginRefused
        exp_alerts: []
      - eval_time: 2m
        alertname: TidegateNATSDown
        exp_alerts:
          - exp_labels: {job: one, severity: critical}
            exp_annotations:
              summary: 'NATS is down, or one cannot connect to it'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatenatsdown
      - eval_time: 2m
        alertname: TidegatePostgresDown
        exp_alerts:
          - exp_labels: {job: two, severity: critical}
            exp_annotations:
              summary: 'PostgreSQL is down, or two cannot connect to it'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatepostgresdown
      - eval_time: 2m
        alertname: TidegateLoginRefused
        exp_alerts:
          - exp_labels: {job: three, side: nats, severity: critical}
            exp_annotations:
              summary: 'NATS refuses the login of three: check the password, key or certificate'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateloginrefused

  - name: a standby without NATS does not explain the backlog of the active bridge
    interval: 1m
    input_series:
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x10'
      - series: 'outbox_oldest_unpublished_age_seconds{instance="a",job="tidegate"}'
        values: '1000+60x10'
      - series: 'tidegate_active{instance="b",job="tidegate"}'
        values: '0x10'
      - series: 'tidegate_connection_fault{instance="b",job="tidegate",side="nats",reason="unavailable"}'
        values: '1x10'
      - series: 'tidegate_problem{instance="b",job="tidegate",name="setup"}'
        values: '1x10'
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidegateNATSDown",job="tidegate"}', value: 1}
          - {labels: '{alertname="TidegateOldestUnpublished",job="tidegate"}', value: 1}
          - {labels: '{alertname="TidegateOldestUnpublishedLong",job="tidegate"}', value: 1}

  - name: a refused subject pages once, whether the sessions fail all the time or make progress in between
    interval: 1m
    input_series:
      - series: 'tidegate_problem{instance="a",job="tidegate",name="permission"}'
        values: '1x10'
      - series: 'tidegate_problem{instance="a",job="tidegate",name="session"}'
        values: '1 stale 1 stale 1x6'
      - series: 'tidegate_problem_cause{instance="a",job="tidegate",name="session",cause="nats_permission"}'
        values: '1 stale 1 stale 1x6'
    promql_expr_test:
      - eval_time: 3m
        expr: count by (name) (ALERTS{alertstate="firing",alertname="TidegateProblem"})
        exp_samples:
          - {labels: '{name="permission"}', value: 1}
      - eval_time: 10m
        expr: count by (name) (ALERTS{alertstate="firing",alertname="TidegateProblem"})
        exp_samples:
          - {labels: '{name="permission"}', value: 1}

  - name: a parked row does not explain a large backlog
    interval: 1m
    input_series:
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x10'
      - series: 'outbox_oldest_unpublished_age_seconds{instance="a",job="tidegate"}'
        values: '1000+60x10'
      - series: 'tidegate_parked_rows{instance="a",job="tidegate"}'
        values: '1x10'
      - series: 'outbox_unpublished_rows{instance="a",job="tidegate"}'
        values: '5000x10'
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidegateRowsParked",job="tidegate"}', value: 1}
          - {labels: '{alertname="TidegateOldestUnpublished",job="tidegate"}', value: 1}
          - {labels: '{alertname="TidegateOldestUnpublishedLong",job="tidegate"}', value: 1}

  - name: a full NATS pages once
    interval: 1m
    input_series:
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x20'
      - series: 'tidegate_problem{instance="a",job="tidegate",name="publish"}'
        values: '1x20'
      - series: 'tidegate_problem{instance="a",job="tidegate",name="checkpoint"}'
        values: '1x20'
      - series: 'tidegate_heartbeat_seconds{instance="a",job="tidegate",slot="tidegate"}'
        values: '0+60x20'
      - series: 'outbox_oldest_unpublished_age_seconds{instance="a",job="tidegate"}'
        values: '0+60x20'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, name) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        exp_samples:
          - {labels: '{alertname="TidegateProblem",name="publish"}', value: 1}

  - name: a refused login makes the bridge restart until it is renewed
    interval: 1m
    input_series:
      - series: 'up{instance="a",job="tidegate"}'
        values: '1 1 0 1 0 1 0 1 0 1 0 1x20'
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1 0 stale 0 stale 0 stale 0 stale 0 stale 1x20'
      - series: 'tidegate_build_info{instance="a",job="tidegate"}'
        values: '1 1 stale 1 stale 1 stale 1 stale 1 stale 1x20'
      - series: 'process_start_time_seconds{instance="a",job="tidegate"}'
        values: '0 0 stale 3 stale 5 stale 7 stale 9 stale 11x20'
      - series: 'tidegate_connection_fault{instance="a",job="tidegate",side="postgres",reason="login"}'
        values: '_ 1 stale'
    promql_expr_test:
      - eval_time: 13m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 30m
        expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1h]))
        exp_samples:
          - {labels: '{alertname="TidegateLoginRefused"}', value: 1}

  - name: a standby and the monitor stay down for more than six hours
    interval: 1m
    input_series:
      - series: 'up{instance="a",job="tidegate"}'
        values: '1x400'
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x400'
      - series: 'up{instance="b",job="tidegate"}'
        values: '1x5 0x400'
      - series: 'tidegate_active{instance="b",job="tidegate"}'
        values: '0x5 stale'
      - series: 'tidegate_build_info{instance="b",job="tidegate"}'
        values: '1x5 stale'
      - series: 'up{instance="monitor",job="tidegate"}'
        values: '1x5 0x400'
      - series: 'tidegate_build_info{instance="monitor",job="tidegate"}'
        values: '1x5 stale'
      - series: 'tidegate_guard_last_look_timestamp_seconds{instance="monitor",job="tidegate"}'
        values: '0+60x5 stale'
    promql_expr_test:
      - eval_time: 6h30m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidegateInstanceDown",instance="b"}', value: 1}
          - {labels: '{alertname="TidegateMonitorGone"}', value: 1}

  - name: slots that are not ours
    interval: 1m
    input_series:
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x20'
      - series: 'tidegate_slot_own{instance="monitor",job="tidegate",slot="unused"}'
        values: '0x20'
      - series: 'tidegate_slot_active{instance="monitor",job="tidegate",slot="unused"}'
        values: '0x20'
      - series: 'tidegate_slot_own{instance="monitor",job="tidegate",slot="lost"}'
        values: '0x20'
      - series: 'tidegate_slot_active{instance="monitor",job="tidegate",slot="lost"}'
        values: '0x20'
      - series: 'tidegate_slot_wal_status{instance="monitor",job="tidegate",slot="lost",status="lost"}'
        values: '1x20'
      - series: 'tidegate_slot_own{instance="monitor",job="tidegate",slot="half"}'
        values: '0x20'
      - series: 'tidegate_slot_active{instance="monitor",job="tidegate",slot="half"}'
        values: '0x20'
      - series: 'tidegate_slot_retained_bytes{instance="monitor",job="tidegate",slot="half"}'
        values: '600x20'
      - series: 'tidegate_slot_safe_bytes{instance="monitor",job="tidegate",slot="half"}'
        values: '400x20'
      - series: 'tidegate_slot_own{instance="monitor",job="tidegate",slot="full"}'
        values: '0x20'
      - series: 'tidegate_slot_active{instance="monitor",job="tidegate",slot="full"}'
        values: '0x20'
      - series: 'tidegate_slot_retained_bytes{instance="monitor",job="tidegate",slot="full"}'
        values: '900x20'
      - series: 'tidegate_slot_safe_bytes{instance="monitor",job="tidegate",slot="full"}'
        values: '100x20'
      - series: 'tidegate_slot_own{instance="monitor",job="tidegate",slot="unlimited"}'
        values: '0x20'
      - series: 'tidegate_slot_active{instance="monitor",job="tidegate",slot="unlimited"}'
        values: '0x20'
      - series: 'tidegate_slot_retained_bytes{instance="monitor",job="tidegate",slot="unlimited"}'
        values: '21474836480x20'
      - series: 'tidegate_slot_safe_bytes{instance="monitor",job="tidegate",slot="unlimited"}'
        values: '+Inf +Inf +Inf +Inf +Inf +Inf +Inf +Inf +Inf +Inf +Inf +Inf'
    alert_rule_test:
      - eval_time: 4m
        alertname: TidegateOtherSlotFillsDisk
        exp_alerts: []
      - eval_time: 9m
        alertname: TidegateOtherSlotRetainsWAL
        exp_alerts: []
      - eval_time: 10m
        alertname: TidegateOtherSlotFillsDisk
        exp_alerts:
          - exp_labels: {job: tidegate, slot: full, severity: critical}
            exp_annotations:
              summary: 'Slot full is not ours, but endangers the disk of PostgreSQL: it retains 900B of WAL'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateotherslotretainswal-tidegateotherslotfillsdisk
          - exp_labels: {job: tidegate, slot: unlimited, severity: critical}
            exp_annotations:
              summary: 'Slot unlimited is not ours, but endangers the disk of PostgreSQL: it retains 20GiB of WAL'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateotherslotretainswal-tidegateotherslotfillsdisk
      - eval_time: 10m
        alertname: TidegateOtherSlotRetainsWAL
        exp_alerts:
          - exp_labels: {job: tidegate, slot: half, severity: warning}
            exp_annotations:
              summary: 'Slot half is not ours, and retains 600B of WAL'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateotherslotretainswal-tidegateotherslotfillsdisk
    promql_expr_test:
      - eval_time: 10m
        expr: ALERTS{alertname!~"TidegateOtherSlot.*"}
        exp_samples: []

  - name: the share of the WAL limit is the one that status shows
    interval: 1m
    input_series:
      - series: 'tidegate_slot_used_ratio{instance="a",job="tidegate",slot="tidegate"}'
        values: '0.85'
      - series: 'tidegate_slot_retained_bytes{instance="a",job="tidegate",slot="tidegate"}'
        values: '799'
      - series: 'tidegate_slot_safe_bytes{instance="a",job="tidegate",slot="tidegate"}'
        values: '201'
    alert_rule_test:
      - eval_time: 0m
        alertname: TidegateWALNearlyUsed
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: critical}
            exp_annotations:
              summary: 'Slot tidegate has used 85% of its WAL limit. Cause: unknown'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatewalhalfused-tidegatewalnearlyused

  - name: a run of the timer fails, and so does the next
    interval: 1m
    input_series:
      - series: 'node_systemd_unit_state{instance="db",job="node",name="tidegate-maintain.service",state="failed"}'
        values: '0x4 1x59 0 0 1x10'
    alert_rule_test:
      - eval_time: 19m
        alertname: TidegateMaintainTimerFails
        exp_alerts: []
      - eval_time: 66m
        alertname: TidegateMaintainTimerFails
        exp_alerts:
          - exp_labels: {job: node, instance: db, severity: warning}
            exp_annotations:
              summary: 'The last run of tidegate-maintain.service on db has failed: the outbox grows'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatemaintaintimerfails

  - name: our slot retains much WAL, and there is no limit
    interval: 1m
    input_series:
      - series: 'tidegate_slot_retained_bytes{instance="a",job="tidegate",slot="tidegate"}'
        values: '10737418240x1 21474836480x8'
      - series: 'tidegate_slot_safe_bytes{instance="a",job="tidegate",slot="tidegate"}'
        values: '+Inf +Inf +Inf +Inf +Inf +Inf +Inf +Inf +Inf'
      - series: 'tidegate_slot_cause{instance="a",job="tidegate",slot="tidegate",cause="long_transaction"}'
        values: '1x10'
    alert_rule_test:
      - eval_time: 6m
        alertname: TidegateSlotFillsDisk
        exp_alerts: []
      - eval_time: 7m
        alertname: TidegateSlotFillsDisk
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: critical}
            exp_annotations:
              summary: 'Slot tidegate retains 20GiB of WAL, and no limit protects the disk of PostgreSQL. Cause: long_transaction'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateslotfillsdisk

  - name: a forgotten transaction has one page at a time, and is named
    interval: 1m
    input_series:
      - series: 'tidegate_slot_used_ratio{instance="a",job="tidegate",slot="tidegate"}'
        values: '0.2+0.05x20'
      - series: 'tidegate_slot_eta_seconds{instance="a",job="tidegate",slot="tidegate"}'
        values: '1200-60x20'
      - series: 'tidegate_slot_wal_status{instance="a",job="tidegate",slot="tidegate",status="unreserved"}'
        values: '_x16 1x4'
      - series: 'tidegate_slot_cause{instance="a",job="tidegate",slot="tidegate",cause="long_transaction"}'
        values: '1x20'
    alert_rule_test:
      - eval_time: 18m
        alertname: TidegateWALNearlyUsed
        exp_alerts:
          - exp_labels: {job: tidegate, slot: tidegate, severity: critical}
            exp_annotations:
              summary: 'Slot tidegate has used 110% of its WAL limit. Cause: long_transaction'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatewalhalfused-tidegatewalnearlyused
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical",slot!=""})
        exp_samples:
          - {labels: '{alertname="TidegateWALFullInFourHours"}', value: 1}
      - eval_time: 20m
        expr: count by (alertname) (ALERTS{alertstate="firing",severity="critical",slot!=""})
        exp_samples:
          - {labels: '{alertname="TidegateWALNearlyUsed"}', value: 1}

  - name: the slot of another source is left out only while that source pages for it on the same server
    interval: 1m
    input_series:
      - series: 'tidegate_slot_own{instance="monitor",job="owner",slot="tidegate"}'
        values: '1x20'
      - series: 'tidegate_slot_server{instance="monitor",job="owner",slot="tidegate",server="one"}'
        values: '1x20'
      - series: 'tidegate_slot_retained_bytes{instance="monitor",job="owner",slot="tidegate"}'
        values: '900x20'
      - series: 'tidegate_slot_used_ratio{instance="monitor",job="owner",slot="tidegate"}'
        values: '0.9x20'
      - series: 'tidegate_slot_own{instance="monitor",job="neighbour",slot="tidegate"}'
        values: '0x20'
      - series: 'tidegate_slot_server{instance="monitor",job="neighbour",slot="tidegate",server="one"}'
        values: '1x20'
      - series: 'tidegate_slot_retained_bytes{instance="monitor",job="neighbour",slot="tidegate"}'
        values: '900x20'
      - series: 'tidegate_slot_used_ratio{instance="monitor",job="neighbour",slot="tidegate"}'
        values: '0.9x20'
      - series: 'tidegate_slot_own{instance="monitor",job="elsewhere",slot="tidegate"}'
        values: '0x20'
      - series: 'tidegate_slot_server{instance="monitor",job="elsewhere",slot="tidegate",server="two"}'
        values: '1x20'
      - series: 'tidegate_slot_retained_bytes{instance="monitor",job="elsewhere",slot="tidegate"}'
        values: '900x20'
      - series: 'tidegate_slot_used_ratio{instance="monitor",job="elsewhere",slot="tidegate"}'
        values: '0.9x20'
      # Only the neighbour of this source knows the size of the disk.
      - series: 'tidegate_slot_own{instance="monitor",job="unaware",slot="tidegate"}'
        values: '1x20'
      - series: 'tidegate_slot_server{instance="monitor",job="unaware",slot="tidegate",server="three"}'
        values: '1x20'
      - series: 'tidegate_slot_retained_bytes{instance="monitor",job="unaware",slot="tidegate"}'
        values: '900x20'
      - series: 'tidegate_slot_own{instance="monitor",job="aware",slot="tidegate"}'
        values: '0x20'
      - series: 'tidegate_slot_server{instance="monitor",job="aware",slot="tidegate",server="three"}'
        values: '1x20'
      - series: 'tidegate_slot_retained_bytes{instance="monitor",job="aware",slot="tidegate"}'
        values: '900x20'
      - series: 'tidegate_slot_used_ratio{instance="monitor",job="aware",slot="tidegate"}'
        values: '0.9x20'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, job) (count_over_time(ALERTS{alertstate="firing",slot!=""}[1h]))
        exp_samples:
          - {labels: '{alertname="TidegateWALHalfUsed",job="owner"}', value: 1}
          - {labels: '{alertname="TidegateWALNearlyUsed",job="owner"}', value: 1}
          - {labels: '{alertname="TidegateOtherSlotFillsDisk",job="elsewhere"}', value: 1}
          - {labels: '{alertname="TidegateOtherSlotFillsDisk",job="aware"}', value: 1}

  - name: a page about WAL outlasts the monitor, but not the slot
    interval: 1m
    input_series:
      - series: 'tidegate_slot_own{instance="monitor",job="dies",slot="tidegate"}'
        values: '1x10 stale'
      - series: 'tidegate_slot_used_ratio{instance="monitor",job="dies",slot="tidegate"}'
        values: '0.9x10 stale'
      - series: 'tidegate_slot_own{instance="monitor",job="dies",slot="other"}'
        values: '0x10 stale'
      - series: 'tidegate_slot_used_ratio{instance="monitor",job="dies",slot="other"}'
        values: '0.9x10 stale'
      - series: 'tidegate_slot_retained_bytes{instance="monitor",job="dies",slot="other"}'
        values: '900x10 stale'
      - series: 'tidegate_slot_own{instance="monitor",job="dropped",slot="tidegate"}'
        values: '1x30'
      - series: 'tidegate_slot_own{instance="monitor",job="dropped",slot="other"}'
        values: '0x10 stale'
      - series: 'tidegate_slot_used_ratio{instance="monitor",job="dropped",slot="other"}'
        values: '0.9x10 stale'
      - series: 'tidegate_slot_retained_bytes{instance="monitor",job="dropped",slot="other"}'
        values: '900x10 stale'
      - series: 'tidegate_slot_own{instance="monitor",job="polls",slot="tidegate"}'
        values: '1x10 stale'
      - series: 'tidegate_slot_used_ratio{instance="monitor",job="polls",slot="tidegate"}'
        values: '0.9x10 stale'
      - series: 'outbox_unpublished_rows{instance="poller",job="polls"}'
        values: '_x12 0x20'
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, job) (ALERTS{alertstate="firing",severity="critical",slot!=""})
        exp_samples:
          - {labels: '{alertname="TidegateWALNearlyUsed",job="dies"}', value: 1}
          - {labels: '{alertname="TidegateOtherSlotFillsDisk",job="dies"}', value: 1}

  - name: a slot is missing after it was seen, or before the first start
    interval: 1m
    input_series:
      - series: 'tidegate_slot_wal_status{instance="monitor",job="seen",slot="tidegate",status="reserved"}'
        values: '1x2 stale'
      - series: 'tidegate_slot_own{instance="monitor",job="seen",slot="tidegate"}'
        values: '1x5 stale'
      - series: 'tidegate_slot_own{instance="new-monitor",job="seen",slot="tidegate"}'
        values: '_x15 1x10 stale'
      - series: 'tidegate_active{instance="bridge",job="seen"}'
        values: '1x2 stale'
      - series: 'tidegate_slot_own{instance="monitor",job="first",slot="tidegate"}'
        values: '1x20'
    promql_expr_test:
      - eval_time: 3m
        expr: count by (alertname, job) (ALERTS{alertstate="firing",severity="critical"})
        exp_samples:
          - {labels: '{alertname="TidegateSlotLost",job="seen"}', value: 1}
      - eval_time: 12m
        expr: count by (alertname, job) (ALERTS{alertstate="firing",severity="critical"})
        exp_samples:
          - {labels: '{alertname="TidegateSlotLost",job="seen"}', value: 1}
      - eval_time: 20m
        expr: count by (alertname, job) (ALERTS{alertstate="firing",severity="critical"})
        exp_samples:
          - {labels: '{alertname="TidegateSlotLost",job="seen"}', value: 1}
      # The source was removed, with all its targets.
      - eval_time: 6h30m
        expr: count by (job) (ALERTS{alertstate="firing",job!=""})
        exp_samples: []

  - name: a bridge that knows of no problem publishes nothing, and then it does
    interval: 1m
    input_series:
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x40'
      - series: 'outbox_oldest_unpublished_age_seconds{instance="a",job="tidegate"}'
        values: '0x4 0+60x35'
      - series: 'outbox_rows_relayed_total{instance="a",job="tidegate"}'
        values: '5x30 6+1x10'
    alert_rule_test:
      - eval_time: 16m
        alertname: TidegateStandstill
        exp_alerts: []
      - eval_time: 17m
        alertname: TidegateStandstill
        exp_alerts:
          - exp_labels: {job: tidegate, severity: critical}
            exp_annotations:
              summary: 'Events of tidegate have stood still for 11m 0s'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatestandstill
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidegateStandstill"}', value: 1}
      - eval_time: 31m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples: []

  - name: a problem is named by its cause
    interval: 1m
    input_series:
      - series: 'tidegate_problem{instance="a",job="tidegate",name="publish"}'
        values: '1x5'
      - series: 'tidegate_problem_cause{instance="a",job="tidegate",name="publish",cause="stream_full"}'
        values: '1x5'
    alert_rule_test:
      - eval_time: 3m
        alertname: TidegateProblem
        exp_alerts:
          - exp_labels: {job: tidegate, name: publish, severity: critical}
            exp_annotations:
              summary: 'An instance of tidegate cannot publish or confirm: stream_full'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateproblem

  - name: the page for expiring events outlasts the bridge, but not the consumer
    interval: 1m
    input_series:
      - series: 'tidegate_consumer_oldest_unread_timestamp_seconds{job="dies",stream="S",consumer="dies",kind="inbox"}'
        values: '0x9 stale'
      - series: 'tidegate_consumer_max_age_seconds{job="dies",stream="S",consumer="dies",kind="inbox"}'
        values: '600x9 stale'
      - series: 'tidegate_consumer_behind_events{job="dies",stream="S",consumer="dies",kind="inbox"}'
        values: '1x9 stale'
      - series: 'tidegate_consumers_unseen{job="dies"}'
        values: '0x9 stale'
      - series: 'tidegate_consumer_oldest_unread_timestamp_seconds{job="blind",stream="S",consumer="blind",kind="inbox"}'
        values: '0x9 stale'
      - series: 'tidegate_consumer_max_age_seconds{job="blind",stream="S",consumer="blind",kind="inbox"}'
        values: '600x9 stale'
      - series: 'tidegate_consumer_behind_events{job="blind",stream="S",consumer="blind",kind="inbox"}'
        values: '1x9 stale'
      - series: 'tidegate_consumers_unseen{job="blind"}'
        values: '0x9 1x80'
      - series: 'tidegate_consumer_oldest_unread_timestamp_seconds{job="forgotten",stream="S",consumer="forgotten",kind="inbox"}'
        values: '0x9 stale'
      - series: 'tidegate_consumer_max_age_seconds{job="forgotten",stream="S",consumer="forgotten",kind="inbox"}'
        values: '600x9 stale'
      - series: 'tidegate_consumer_behind_events{job="forgotten",stream="S",consumer="forgotten",kind="inbox"}'
        values: '1x9 stale'
      - series: 'tidegate_consumers_unseen{job="forgotten"}'
        values: '0x9 0x80'
      - series: 'tidegate_inbox_read_until_timestamp_seconds{job="app",stream="S",consumer="forgotten"}'
        values: '1 stale'
      - series: 'tidegate_inbox_max_age_seconds{job="app",stream="S",consumer="forgotten"}'
        values: '600 stale'
    promql_expr_test:
      - eval_time: 80m
        expr: count by (alertname, consumer) (ALERTS{alertstate="firing",consumer!=""})
        exp_samples:
          - {labels: '{alertname="TidegateUnreadEventsExpiring",consumer="dies"}', value: 1}
          - {labels: '{alertname="TidegateUnreadEventsExpiring",consumer="blind"}', value: 1}

  - name: one polled outbox is locked while the events of another flow
    interval: 1m
    input_series:
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x20'
      - series: 'outbox_rows_relayed_total{instance="a",job="tidegate"}'
        values: '0+10x20'
      - series: 'tidegate_restriction{instance="a",job="tidegate",name="lock"}'
        values: '_x5 1x15'
    promql_expr_test:
      - eval_time: 16m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidegateStandstill"}', value: 1}

  - name: consumers wait for their applications
    interval: 1m
    input_series:
      - series: 'tidegate_consumer_waiting{instance="a",job="tidegate",stream="S",consumer="unscraped",kind="inbox",cause="unauthorized"}'
        values: '1x9 stale'
      - series: 'tidegate_deliver_waiting{instance="unseen",job="app",stream="S",consumer="unseen",cause="redirected"}'
        values: '1x9 stale'
      # Both report the wait. With the tables of 0.7.0, the bridge knows less.
      - series: 'tidegate_consumer_waiting{instance="a",job="tidegate",stream="S",consumer="both",kind="inbox",cause="down"}'
        values: '1x9 stale'
      - series: 'tidegate_deliver_waiting{instance="both",job="app",stream="S",consumer="both",cause="unhealthy"}'
        values: '1x9 stale'
      - series: 'tidegate_consumer_waiting{instance="a",job="tidegate",stream="S",consumer="same-job",kind="inbox",cause="refusing"}'
        values: '1x9 stale'
      - series: 'tidegate_deliver_waiting{instance="same-job",job="tidegate",stream="S",consumer="same-job",cause="refusing"}'
        values: '1x9 stale'
      - series: 'tidegate_deliver_waiting{instance="changes",job="app",stream="S",consumer="changes",cause="unreachable"}'
        values: '1x2 stale'
      - series: 'tidegate_deliver_waiting{instance="changes",job="app",stream="S",consumer="changes",cause="unhealthy"}'
        values: '_x3 1x6 stale'
      - series: 'tidegate_deliver_waiting{instance="deployed",job="app",stream="S",consumer="deployed",cause="unreachable"}'
        values: '1x3 stale'
    alert_rule_test:
      - eval_time: 4m
        alertname: TidegateConsumerWaiting
        exp_alerts: []
      - eval_time: 5m
        alertname: TidegateConsumerWaiting
        exp_alerts:
          - exp_labels: {job: tidegate, stream: S, consumer: unscraped, severity: warning}
            exp_annotations:
              summary: 'Consumer unscraped of S waits for its application: unauthorized'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerwaiting
          - exp_labels: {job: app, stream: S, consumer: unseen, severity: warning}
            exp_annotations:
              summary: 'Consumer unseen of S waits for its application: redirected'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerwaiting
          - exp_labels: {job: tidegate, stream: S, consumer: both, severity: warning}
            exp_annotations:
              summary: 'Consumer both of S waits for its application: unhealthy'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerwaiting
          - exp_labels: {job: tidegate, stream: S, consumer: same-job, severity: warning}
            exp_annotations:
              summary: 'Consumer same-job of S waits for its application: refusing'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerwaiting
          - exp_labels: {job: app, stream: S, consumer: changes, severity: warning}
            exp_annotations:
              summary: 'Consumer changes of S waits for its application: unhealthy'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerwaiting
      - eval_time: 10m
        alertname: TidegateConsumerWaiting
        exp_alerts: []

  - name: tidegate deliver and its standby are in the job of the bridge
    interval: 1m
    input_series:
      - series: 'up{instance="a",job="tidegate"}'
        values: '1x90'
      - series: 'tidegate_active{instance="a",job="tidegate"}'
        values: '1x90'
      - series: 'tidegate_consumer_behind_events{instance="a",job="tidegate",stream="S",consumer="c",kind="inbox"}'
        values: '0x90'
      - series: 'up{instance="active",job="tidegate"}'
        values: '1x90'
      - series: 'tidegate_build_info{instance="active",job="tidegate"}'
        values: '1x90'
      - series: 'process_start_time_seconds{instance="active",job="tidegate"}'
        values: '1x30 1800x59'
      - series: 'tidegate_inbox_read_until_timestamp_seconds{instance="active",job="tidegate",stream="S",consumer="c"}'
        values: '1+60x90'
      - series: 'tidegate_inbox_max_age_seconds{instance="active",job="tidegate",stream="S",consumer="c"}'
        values: '600x90'
      - series: 'up{instance="standby",job="tidegate"}'
        values: '1x90'
      - series: 'tidegate_build_info{instance="standby",job="tidegate"}'
        values: '1x90'
      - series: 'process_start_time_seconds{instance="standby",job="tidegate"}'
        values: '1x90'
      - series: 'tidegate_inbox_read_until_timestamp_seconds{instance="standby",job="tidegate",stream="S",consumer="c"}'
        values: '0x90'
      - series: 'tidegate_inbox_max_age_seconds{instance="standby",job="tidegate",stream="S",consumer="c"}'
        values: '600x90'
    promql_expr_test:
      - eval_time: 90m
        expr: count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[2h]))
        exp_samples: []

  - name: events that wait in the table can stall, but do not expire
    interval: 1m
    input_series:
      - series: 'tidegate_consumer_oldest_waiting_timestamp_seconds{stream="S",job="tidegate",consumer="stuck",kind="inbox"}'
        values: '1x60'
      - series: 'tidegate_consumer_max_age_seconds{stream="S",job="tidegate",consumer="stuck",kind="inbox"}'
        values: '600x60'
      - series: 'tidegate_inbox_oldest_waiting_timestamp_seconds{stream="S",job="app",consumer="stuck",instance="a"}'
        values: '1x60'
      - series: 'tidegate_consumer_oldest_waiting_timestamp_seconds{stream="S",job="tidegate",consumer="draining",kind="inbox"}'
        values: '1+1x60'
      - series: 'tidegate_inbox_oldest_waiting_timestamp_seconds{stream="S",job="app",consumer="own",instance="a"}'
        values: '1x60'
      - series: 'tidegate_inbox_read_until_timestamp_seconds{stream="S",job="app",consumer="own",instance="a"}'
        values: '1+60x60'
    alert_rule_test:
      - eval_time: 30m
        alertname: TidegateUnreadEventsAgeing
        exp_alerts: []
      - eval_time: 30m
        alertname: TidegateConsumerStalled
        exp_alerts:
          - exp_labels: {job: tidegate, stream: S, consumer: stuck, severity: warning}
            exp_annotations:
              summary: 'Consumer stuck of S is not moving on'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerstalled-tidegateconsumerfailing
          - exp_labels: {job: app, stream: S, consumer: own, severity: warning}
            exp_annotations:
              summary: 'Consumer own of S is not moving on'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegateconsumerstalled-tidegateconsumerfailing

  - name: the archiver fails, and is repaired
    interval: 1m
    input_series:
      - series: 'tidegate_archiver_retained_bytes{job="tidegate",instance="a"}'
        values: '0x4 420478976x20 0x10'
    alert_rule_test:
      - eval_time: 22m
        alertname: TidegateArchiverFailing
        exp_alerts:
          - exp_labels: {job: tidegate, severity: warning}
            exp_annotations:
              summary: 'The archiver of PostgreSQL fails, and retains 401MiB of WAL'
              runbook_url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/alerts.md#tidegatearchiverfailing
      - eval_time: 30m
        alertname: TidegateArchiverFailing
        exp_alerts: []
