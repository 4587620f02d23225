# The targets of the profile `metrics` in compose.yaml. A loop is in `service`, or in `orchestrator` if it was started by
# hand. Containers come and go, so their names are resolved every few seconds.
global: {scrape_interval: 5s, scrape_timeout: 4s}
rule_files: [alerts.yml]
scrape_configs:
  - job_name: quorate
    dns_sd_configs: [{names: [service, orchestrator], type: A, port: 9464, refresh_interval: 5s}]
  - job_name: flower
    basic_auth: {username: ops, password_file: /secrets/flower/password}
    static_configs: [{targets: ["flower:5555"]}]
