# The scrape configuration for the cluster @NAME@. Merge it into your prometheus.yml.
# `lapse cluster plan` overwrites this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
  # The address of your copy of the documentation, for the runbook links of the alerts.
  # external_labels: {lapse_docs_url: "https://docs.example.org/lapse"}

rule_files:
  - lapse-alerts.yml

scrape_configs:
  - job_name: lapse-nodes
    static_configs:
      - targets: [@NODE_TARGETS@]
        labels: {cluster: "@NAME@"}

  - job_name: lapse-points
    static_configs:
      - targets: [@POINT_TARGETS@]
        labels: {cluster: "@NAME@"}
