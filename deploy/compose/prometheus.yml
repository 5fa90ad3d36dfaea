global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - /etc/prometheus/tidegate.rules.yml

scrape_configs:
  - job_name: tidegate # one job: an alert that bridge and monitor both see is raised once
    dns_sd_configs: # every instance of the service
      - {names: [tidegate], type: A, port: 9464}
      - {names: [monitor], type: A, port: 9465}
      - {names: [deliver], type: A, port: 9464}
