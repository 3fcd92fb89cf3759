# Scrapes the three nodes of `make run`:
#
#   prometheus --config.file deploy/prometheus/prometheus.yml
#
# The alerts expect the job name "snipdb" and, with several clusters, the label "cluster".
global:
  scrape_interval: 5s
  scrape_timeout: 4s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: snipdb
    metrics_path: /metrics
    # For a cluster from `snipdb prepare`, with its ca.crt and a token from `snipctl token create --role read`:
    # scheme: https
    # tls_config: {ca_file: /etc/prometheus/snipdb-ca.crt}
    # authorization: {credentials_file: /etc/prometheus/snipdb-token}
    static_configs:
      - targets: ["127.0.0.1:8001", "127.0.0.1:8002", "127.0.0.1:8003"]
        labels:
          cluster: local

# To send alerts somewhere:
# alerting:
#   alertmanagers:
#     - static_configs:
#         - targets: ["127.0.0.1:9093"]
