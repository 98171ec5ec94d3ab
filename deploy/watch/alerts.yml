# The comment above each rule describes it in docs/reference/alerts.md.
groups:
  - name: tributary
    rules:
      # Prometheus has not reached a server or a broker for two minutes.
      - alert: TributaryDown
        expr: up{job="tributary"} == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Start it again with its name and folder. Meanwhile its jobs wait, fail over or roll back.

      # A job has been blocked for two minutes.
      - alert: TributaryJobWaits
        expr: max by (job_name, kind) (tributary_job_waiting_seconds) > 120
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job_name }} has waited for {{ $value | humanizeDuration }}: {{ $labels.kind }}"
          description: "`tributary status {{ $labels.job_name }}` names what blocks it."

      # A job on several machines has been stalled for two minutes, because it needs absent machines.
      - alert: TributaryJobStands
        expr: min by (job_name) (tributary_job_needed_machines) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job_name }} is stalled, and waits for absent machines: {{ $value }}"
          description: "`tributary status {{ $labels.job_name }}` on a machine in --machines names them, and what replacing them costs."

      # For two minutes, a job has lacked a worker that vanished without leaving.
      # The alert ends when the worker is replaced, or five minutes after its loss.
      - alert: TributaryWorkerVanished
        expr: max by (job_name) (tributary_job_vanished_workers) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job_name }} has lost workers: {{ $value }}"
          description: "`tributary status {{ $labels.job_name }}` names them, and says how to start them."

      # For ten minutes, one rank has delayed other workers more than a quarter of the time.
      - alert: TributaryRankSlow
        expr: |
          max by (job_name, rank) (rate(tributary_rank_awaited_seconds_total[5m])) > 0.25
            unless on (job_name) (tributary_job_vanished_workers > 0 or tributary_job_workers{state="alive"} < 2)
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Rank {{ $labels.rank }} of {{ $labels.job_name }} is slowing the job down"
          description: "The others wait for it {{ $value | humanizePercentage }} of the time. `tributary status {{ $labels.job_name }}` says which worker has it."

      # A job that has trained for half an hour has recorded no checkpoint in that time.
      # A job with `checkpoint.every: 0` takes only a final one, so silence this alert for it.
      - alert: TributaryNoCheckpoint
        expr: |
          changes(tributary_job_checkpoint_step[30m]) == 0
            and increase(tributary_job_steps_total[30m]) > 0
            and tributary_job_step offset 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job_name }} has recorded no checkpoint for half an hour"
          description: "If a server dies, more than that is computed again. `tributary status {{ $labels.job_name }}` says what is wrong."

      # A job with `replicas: 2` has had a shard without a second replica for ten minutes.
      - alert: TributaryNoBackup
        expr: max by (job_name) (tributary_job_shards_without_backup) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job_name }} has shards without a backup: {{ $value }}"
          description: "Another server failure may roll the job back. `tributary status {{ $labels.job_name }}` says why there is no repair."

      # An error has halted a job. The alert lasts until the job is resumed or deleted.
      - alert: TributaryJobHalted
        expr: tributary_job_state{state="halted"} == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job_name }} halted"
          description: "`tributary status {{ $labels.job_name }}` says why; after fixing the cause, `tributary resume {{ $labels.job_name }}`."

      # A broker's certificate has under 30 days left.
      - alert: TributaryCertificateExpires
        expr: tributary_broker_certificate_days_left < 30
        labels: {severity: ticket}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires; days left: {{ $value | printf \"%.0f\" }}"
          description: "Run `tributary keys DIR --add broker --renew`, copy DIR/broker to the brokers, and restart them one by one."
