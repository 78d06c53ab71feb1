# Prometheus alerts for the metrics of Leasehold. Add this file to `rule_files`.
#
# A process that is not running exports nothing, and `increase` misses what it has counted before
# its first scrape, so monitor the processes too.
groups:
  - name: leasehold
    rules:
      # This also fires after the process has closed its last client.
      - alert: LeaseholdDisconnected
        expr: leasehold_connected == 0
        for: 1m
        annotations:
          summary: No client of the process is connected to {{ $labels.server }}.

      # Raise the time above `failover_grace` if your clients have that setting.
      - alert: LeaseholdLongPause
        expr: leasehold_failover_grace > 0
        for: 1m
        annotations:
          summary: "{{ $labels.server }} has granted no lock for a minute, because it may have lost some."

      - alert: LeaseholdNoLeader
        expr: sum by (lock) (leasehold_leader) == 0
        for: 1m
        annotations:
          summary: The election {{ $labels.lock }} has no leader.

      # The second case covers a series that the exporter had dropped as idle.
      - alert: LeaseholdLockLost
        expr: >
          increase(leasehold_losses_total{reason!="closed"}[5m]) > 0
          or (leasehold_losses_total{reason!="closed"} > 0 unless leasehold_losses_total offset 5m)
          and on (job, instance) up offset 5m == 1
        annotations:
          summary: Two processes may have been in a critical section at the same time.

      - alert: LeaseholdAcquireFailed
        expr: increase(leasehold_wait_seconds_count{outcome="failed"}[5m]) > 0
        annotations:
          summary: Calls to acquire a lock fail.

      # Raise the limit if your work holds a lock for longer. Elections and jobs do not count.
      - alert: LeaseholdOldHold
        expr: leasehold_oldest_hold_seconds > 60
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} has held a lock for {{ $value | humanizeDuration }}, and may hang."
          description: >
            `leasehold ls --sort age` lists the oldest holds and their processes. A client that has
            waited for the lock for a minute logs it and its holder as `long_wait`.

      - alert: LeaseholdLongWait
        expr: leasehold_longest_wait_seconds > 5
        for: 1m
        annotations:
          summary: A call of {{ $labels.instance }} has waited {{ $value | humanizeDuration }} for a lock.
          description: >
            Either the lock's holder hangs, or the lock has too many callers. If one lock is affected
            throughout a minute, the process logs it and its holder as `long_wait`.

      # While a replica waits for the job, this fires until five minutes after the next run starts.
      # The last term is for a process with new labels that only calls the `try_` methods.
      - alert: LeaseholdJobFailed
        expr: |
          max by (lock) (
            increase(leasehold_job_runs_total{outcome=~"failed|lost|abandoned"}[5m]) > 0
            or
            leasehold_job_failure_seen_timestamp_seconds > time() - 300
            or
            leasehold_job_runs_total{outcome=~"failed|lost|abandoned"} > 0
              unless last_over_time(leasehold_job_runs_total[1h] offset 5m)
          )
        annotations:
          summary: A run of the job {{ $labels.lock }} has failed or crashed.

      # This also detects a run that hangs. Raise `for` if a run may take longer than its period.
      # The newest success counts. Before the first one, the replica that has waited longest does.
      - alert: LeaseholdJobOverdue
        expr: |
          max by (lock) (leasehold_job_overdue_timestamp_seconds) < time()
          or
          min by (lock) (leasehold_job_overdue_timestamp_seconds) < time()
            unless on (lock) leasehold_job_last_success_timestamp_seconds > 0
        for: 5m
        annotations:
          summary: A whole period has passed without a success of the job {{ $labels.lock }}.

      # This fires until the process restarts. If yours starts a failed loop again, use `increase`.
      - alert: LeaseholdLoopFailed
        expr: leasehold_loop_failures_total > 0
        annotations:
          summary: "{{ $labels.instance }} no longer runs the job or election {{ $labels.lock }}."
          description: >
            The process has logged the cause as `loop_failed`. Correct that, and restart the process.

      - alert: LeaseholdRedLockDegraded
        expr: increase(leasehold_votes_total{answer!="given",answer!="busy"}[5m]) > 0
        annotations:
          summary: A RedLock may not tolerate another server failure.
