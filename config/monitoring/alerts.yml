# Alert rules for Prometheus. Load them with `rule_files` and scrape /metrics of each node as job "posthouse".
# A rule without the label `severity` takes it from the alarm: warning, error or critical.
groups:
  - name: posthouse
    rules:
      - alert: PosthouseDown
        expr: up{job="posthouse"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      - alert: PosthouseAlarm
        # Without the alarms that PosthouseDataLost, PosthouseEventsOrphaned and PosthouseGatewaySilent report.
        expr: >-
          posthouse_alarms{code!~"events_missing|member_given_up|records_quarantined|spool_orphaned|source_orphaned|cluster_spool_orphaned|spool_copy_stranded"} > 0
          unless ignoring (about, unit, severity) posthouse_unresolved_loss{code!="commands_expired"} > 0
          unless (posthouse_alarms{code="gateway_silent"} and on (instance) posthouse_fleet_gateway_silent == 1)
        for: 1m
        annotations:
          summary: "{{ $labels.instance }}: alarm {{ $labels.code }}"
          description: "posthouse status shows its cause."
      - alert: PosthouseRouteStalled
        expr: posthouse_route_lag_seconds > 60 and rate(posthouse_route_events_delivered_total[5m]) == 0
        for: 5m
        labels: {severity: error}
        annotations:
          summary: "{{ $labels.instance }}: nothing of route {{ $labels.route }} reaches {{ $labels.target }}"
      - alert: PosthouseRouteBehind
        expr: posthouse_route_lag_seconds > 600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: route {{ $labels.route }} is {{ $value | humanizeDuration }} behind for {{ $labels.target }}"
      - alert: PosthouseReceiverDown
        expr: posthouse_upstream_receiver_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: receiver {{ $labels.receiver }} of upstream {{ $labels.upstream }} is not connected"
      - alert: PosthouseEventsLost
        expr: increase(posthouse_route_events_dropped_total{reason!="filter"}[10m]) > 0 or increase(posthouse_files_chunks_shortened_total[10m]) > 0
        labels: {severity: error}
        annotations:
          summary: "{{ $labels.instance }}: events were lost"
          description: "Reason {{ $labels.reason }}. Without a reason, another program removed acknowledged lines from a file."
      - alert: PosthouseDataLost
        # A node lists at most 100 alarms. A loss whose alarm is not among them counts as an error.
        expr: >-
          (posthouse_unresolved_loss{code!="commands_expired"} > 0) * ignoring (about, unit, severity) group_left (severity) (posthouse_alarms > bool 0)
          or ignoring (severity) label_replace(posthouse_unresolved_loss{code!="commands_expired"} > 0, "severity", "error", "", "")
          or ignoring (about, unit, severity) posthouse_alarms{code=~"events_missing|member_given_up|records_quarantined"} > 0
        annotations:
          summary: "{{ $labels.instance }} has lost data: {{ $labels.code }} {{ $labels.about }}"
          description: "posthouse audit lists the loss, and posthouse alarms explain {{ $labels.code }} the remedy."
      - alert: PosthouseEventsOrphaned
        expr: posthouse_alarms{code=~"spool_orphaned|source_orphaned|cluster_spool_orphaned|spool_copy_stranded"} > 0 unless ignoring (about, unit, severity) posthouse_unresolved_loss > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} keeps events that no route delivers ({{ $labels.code }})"
      - alert: PosthouseDeadLetters
        expr: posthouse_dead_letter_events > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} events of route {{ $labels.route }} are dead letters"
          description: "posthouse dead-letter list shows their reasons; retry sends them again."
      - alert: PosthouseMessagesDropped
        expr: rate(posthouse_mqtt_messages_dropped_total[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: MQTT messages are dropped ({{ $labels.reason }})"
      - alert: PosthouseClusterPeerDown
        expr: posthouse_cluster_peer_up == 0
        for: 1m
        labels: {severity: error}
        annotations:
          summary: "{{ $labels.instance }} does not reach node {{ $labels.peer }}"
          description: "posthouse cluster status shows the cause."
      - alert: PosthouseClusterNotInSync
        expr: posthouse_cluster_peer_in_sync == 0 and posthouse_cluster_peer_up == 1
        for: 5m
        labels: {severity: error}
        annotations:
          summary: "{{ $labels.instance }} and node {{ $labels.peer }} have different routes or retained messages"
      - alert: PosthouseClusterSpoolFull
        expr: posthouse_cluster_peer_spool_full == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} drops or refuses messages for durable sessions on node {{ $labels.peer }}"
      - alert: PosthouseClusterMessagesDropped
        expr: increase(posthouse_cluster_peer_dropped_total[10m]) > 0
        labels: {severity: error}
        annotations:
          summary: "{{ $labels.instance }} dropped messages for node {{ $labels.peer }} ({{ $labels.reason }})"
      - alert: PosthouseGatewaySilent
        expr: max by (gateway) (posthouse_fleet_gateway_silent) == 1
        labels: {severity: error}
        annotations:
          summary: "The gateway {{ $labels.gateway }} is silent"
          description: "posthouse fleet show {{ $labels.gateway }} has its last report."
      - alert: PosthouseDevicesOffline
        expr: max by (gateway) (posthouse_fleet_gateway_devices_overdue) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} devices of the gateway {{ $labels.gateway }} have been offline for too long"
          description: "posthouse fleet devices list {{ $labels.gateway }} --state overdue names them."
      - alert: PosthouseGatewayAlarm
        expr: max by (gateway, severity) (posthouse_fleet_gateway_alarm_severity)
        for: 5m
        annotations:
          summary: "The gateway {{ $labels.gateway }} has an alarm"
          description: "posthouse fleet show {{ $labels.gateway }} names it."
      - alert: PosthouseGatewayCertificateExpires
        expr: max by (gateway) (posthouse_fleet_gateway_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of the gateway {{ $labels.gateway }} expires in {{ $value | humanizeDuration }}"
      - alert: PosthouseConfigurationRefused
        expr: posthouse_configuration_reload_failed == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs with its previous configuration, because the latest one was refused"
      - alert: PosthouseCertificateExpires
        expr: posthouse_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the certificate {{ $labels.path }} expires in {{ $value | humanizeDuration }}"
      - alert: PosthouseDiskAlmostFull
        expr: predict_linear(posthouse_disk_free_bytes[1h], 4 * 3600) < 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the disk of {{ $labels.path }} is full within 4 hours"
