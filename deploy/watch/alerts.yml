groups:
  - name: tributary
    rules:
      - alert: TributaryDown
        expr: up{job="tributary"} == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Jobs with a part there wait until it is back under its name and with its folder.

      - alert: TributaryJobWaits
        expr: max by (job_name, kind) (tributary_job_waiting_seconds) > 120
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job_name }} has waited for {{ $value | humanizeDuration }}: {{ $labels.kind }}"
          description: "`tributary status {{ $labels.job_name }}` names who is waited for."

      - alert: TributaryJobStands
        expr: min by (job_name) (tributary_job_needed_machines) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job_name }} stands, and waits for absent machines: {{ $value }}"
          description: "`tributary status {{ $labels.job_name }}` on a listed machine names them, and what replacing them costs."

      - alert: TributaryRankSlow
        expr: max by (job_name, rank) (rate(tributary_rank_awaited_seconds_total[5m])) > 0.25
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Rank {{ $labels.rank }} of {{ $labels.job_name }} is slowing the job down"
          description: "They wait for it {{ $value | humanizePercentage }} of the time. `tributary status {{ $labels.job_name }}` says which worker has it."

      # The job must have run half an hour ago. One with checkpoint.every: 0 takes only the
      # last one: silence this alert for it.
      - alert: TributaryNoCheckpoint
        expr: |
          changes(tributary_job_checkpoint_step[30m]) == 0
            and increase(tributary_job_steps_total[30m]) > 0
            and tributary_job_step offset 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job_name }} has recorded no checkpoint for half an hour"
          description: "If a server dies, more than that is computed again. `tributary status {{ $labels.job_name }}` says what is wrong."

      - alert: TributaryNoBackup
        expr: max by (job_name) (tributary_job_shards_without_backup) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job_name }} has shards without a backup: {{ $value }}"
          description: "Another server failure may roll the job back. `tributary status {{ $labels.job_name }}` says why there is no repair."

      - alert: TributaryJobHalted
        expr: tributary_job_state{state="halted"} == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job_name }} halted"
          description: "`tributary status {{ $labels.job_name }}` says why; after fixing the cause, `tributary resume {{ $labels.job_name }}`."

      - alert: TributaryCertificateExpires
        expr: tributary_broker_certificate_days_left < 30
        labels: {severity: ticket}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires; days left: {{ $value | printf \"%.0f\" }}"
          description: "Run `tributary keys DIR --add broker --renew`, copy DIR/broker to the brokers, and restart them one by one."
