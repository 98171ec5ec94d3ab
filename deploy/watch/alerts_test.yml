# promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: a job that waits, and its server that is dead
    interval: 1m
    input_series:
      - {series: 'up{job="tributary", instance="ps-2:9464"}', values: "1 0 0 0 0 0"}
      - {series: 'tributary_job_waiting_seconds{job_name="digits", kind="server"}', values: "0 0 60 120 180 0"}
      - {series: 'tributary_job_waiting_seconds{job_name="digits", kind="worker"}', values: "0 0 0 0 0 0"}
    alert_rule_test:
      - {eval_time: 2m, alertname: TributaryDown, exp_alerts: []}
      - eval_time: 3m
        alertname: TributaryDown
        exp_alerts:
          - exp_labels: {severity: page, job: tributary, instance: "ps-2:9464"}
            exp_annotations:
              summary: ps-2:9464 does not answer
              description: Start it again with its name and folder. Meanwhile its jobs wait, fail over or roll back.
      - {eval_time: 3m, alertname: TributaryJobWaits, exp_alerts: []}
      - eval_time: 4m
        alertname: TributaryJobWaits
        exp_alerts:
          - exp_labels: {severity: page, job_name: digits, kind: server}
            exp_annotations:
              summary: "digits has waited for 3m 0s: server"
              description: "`tributary status digits` names what blocks it."
      - {eval_time: 5m, alertname: TributaryJobWaits, exp_alerts: []}

  - name: a stalled job, after one launcher was only cut off
    interval: 1m
    input_series:
      - {series: 'tributary_job_needed_machines{job_name="fit", instance="a:8470"}', values: "4 4 4 4 3 3 3 0"}
      - {series: 'tributary_job_needed_machines{job_name="fit", instance="b:8470"}', values: "0 0 0 0 3 3 3 0"}
    alert_rule_test:
      - {eval_time: 5m, alertname: TributaryJobStands, exp_alerts: []}
      - eval_time: 6m
        alertname: TributaryJobStands
        exp_alerts:
          - exp_labels: {severity: page, job_name: fit}
            exp_annotations:
              summary: "fit is stalled, and waits for absent machines: 3"
              description: "`tributary status fit` on a machine in --machines names them, and what replacing them costs."
      - {eval_time: 7m, alertname: TributaryJobStands, exp_alerts: []}

  - name: one of two workers vanishes, and the other is not blamed
    interval: 1m
    input_series:
      - {series: 'tributary_job_vanished_workers{job_name="digits"}', values: "0 1x4 0x10"}
      - {series: 'tributary_job_workers{job_name="digits", state="alive"}', values: "2 1x15"}
      - {series: 'tributary_rank_awaited_seconds_total{job_name="digits", rank="1"}', values: "0+30x16"}
    alert_rule_test:
      - {eval_time: 2m, alertname: TributaryWorkerVanished, exp_alerts: []}
      - eval_time: 3m
        alertname: TributaryWorkerVanished
        exp_alerts:
          - exp_labels: {severity: ticket, job_name: digits}
            exp_annotations:
              summary: "digits has lost workers: 1"
              description: "`tributary status digits` names them, and says how to start them."
      - {eval_time: 6m, alertname: TributaryWorkerVanished, exp_alerts: []}
      - {eval_time: 15m, alertname: TributaryRankSlow, exp_alerts: []}

  - name: a rank that is slowing the job down, seen by two servers
    interval: 1m
    input_series:
      - {series: 'tributary_rank_awaited_seconds_total{job_name="digits", rank="3", instance="ps-1:9464"}', values: "0+20x15"}
      - {series: 'tributary_rank_awaited_seconds_total{job_name="digits", rank="3", instance="ps-2:9464"}', values: "0+24x15"}
      - {series: 'tributary_rank_awaited_seconds_total{job_name="digits", rank="0", instance="ps-1:9464"}', values: "0+6x15"}
    alert_rule_test:
      - {eval_time: 4m, alertname: TributaryRankSlow, exp_alerts: []}
      - eval_time: 12m
        alertname: TributaryRankSlow
        exp_alerts:
          - exp_labels: {severity: ticket, job_name: digits, rank: "3"}
            exp_annotations:
              summary: Rank 3 of digits is slowing the job down
              description: "The others wait for it 40% of the time. `tributary status digits` says which worker has it."

  - name: no checkpoint, but not of a job that has just begun or is stalled
    interval: 1m
    input_series:
      - {series: 'tributary_job_checkpoint_step{job_name="stuck"}', values: "100x70"}
      - {series: 'tributary_job_steps_total{job_name="stuck"}', values: "100+10x70"}
      - {series: 'tributary_job_step{job_name="stuck"}', values: "100+10x70"}
      - {series: 'tributary_job_checkpoint_step{job_name="well"}', values: "100+10x70"}
      - {series: 'tributary_job_steps_total{job_name="well"}', values: "100+10x70"}
      - {series: 'tributary_job_step{job_name="well"}', values: "100+10x70"}
      - {series: 'tributary_job_checkpoint_step{job_name="stopped"}', values: "100x70"}
      - {series: 'tributary_job_steps_total{job_name="stopped"}', values: "100x70"}
      - {series: 'tributary_job_step{job_name="stopped"}', values: "100x70"}
    alert_rule_test:
      - {eval_time: 20m, alertname: TributaryNoCheckpoint, exp_alerts: []}
      - eval_time: 40m
        alertname: TributaryNoCheckpoint
        exp_alerts:
          - exp_labels: {severity: ticket, job_name: stuck}
            exp_annotations:
              summary: stuck has recorded no checkpoint for half an hour
              description: "If a server dies, more than that is computed again. `tributary status stuck` says what is wrong."

  - name: a job that stays without backups, and one that is repaired
    interval: 1m
    input_series:
      - {series: 'tributary_job_shards_without_backup{job_name="exposed"}', values: "0 2x15"}
      - {series: 'tributary_job_shards_without_backup{job_name="repaired"}', values: "0 2 2 0x13"}
    alert_rule_test:
      - {eval_time: 10m, alertname: TributaryNoBackup, exp_alerts: []}
      - eval_time: 12m
        alertname: TributaryNoBackup
        exp_alerts:
          - exp_labels: {severity: ticket, job_name: exposed}
            exp_annotations:
              summary: "exposed has shards without a backup: 2"
              description: "Another server failure may roll the job back. `tributary status exposed` says why there is no repair."

  - name: a job that halted
    interval: 1m
    input_series:
      - {series: 'tributary_job_state{job_name="digits", state="halted"}', values: "0 1"}
      - {series: 'tributary_job_state{job_name="digits", state="running"}', values: "1 0"}
    alert_rule_test:
      - {eval_time: 0m, alertname: TributaryJobHalted, exp_alerts: []}
      - eval_time: 1m
        alertname: TributaryJobHalted
        exp_alerts:
          - exp_labels: {severity: page, job_name: digits, state: halted}
            exp_annotations:
              summary: digits halted
              description: "`tributary status digits` says why; after fixing the cause, `tributary resume digits`."

  - name: a certificate that expires
    interval: 1m
    input_series:
      - {series: 'tributary_broker_certificate_days_left{instance="broker"}', values: "30 29"}
    alert_rule_test:
      - {eval_time: 0m, alertname: TributaryCertificateExpires, exp_alerts: []}
      - eval_time: 1m
        alertname: TributaryCertificateExpires
        exp_alerts:
          - exp_labels: {severity: ticket, instance: broker}
            exp_annotations:
              summary: "The certificate of broker expires; days left: 29"
              description: "Run `tributary keys DIR --add broker --renew`, copy DIR/broker to the brokers, and restart them one by one."
