# Scrapes each machine of the going-live guide through the admin domain. Create the token with:
#   shoal token create prometheus --scope read --expires never > shoal.token
#
# If Prometheus can reach the nodes' --http listeners, list those as targets instead, and delete the settings from
# `scheme` to `tls_config`.
rule_files: [alerts.yml]
scrape_configs:
  - job_name: shoal
    scrape_interval: 15s
    scheme: https
    metrics_path: /system/metrics
    authorization: { credentials_file: shoal.token }
    tls_config: { server_name: admin.example.com }
    static_configs:
      - targets: ["10.0.0.1:443", "10.0.0.2:443", "10.0.0.3:443"]
