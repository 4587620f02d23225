# Who has to act, as `quorate runs` and `quorate site list` say it. Both the service and a run's loop serve the metric.
groups:
  - name: quorate
    rules:
      - alert: QuorateDiskFull
        expr: max by (who) (quorate_action_required{kind="disk"})
        labels: {severity: critical}
        annotations: {summary: "Make room on the disk at {{ $labels.who }}."}
      - alert: QuorateApprovalAwaited
        expr: max by (who, run) (quorate_action_required{kind="approval"})
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The owner of {{ $labels.who }} has to approve or refuse run {{ $labels.run }}."}
      - alert: QuorateSiteAwaited
        expr: max by (who, run) (quorate_action_required{kind="absence"})
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Run {{ $labels.run }} has paused for {{ $labels.who }}, which is offline."}
      - alert: QuorateSiteRefused
        expr: max by (who, run) (quorate_action_required{kind="refusal"})
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.who }} takes no part in run {{ $labels.run }}. `quorate runs` says why."}
      - alert: QuorateRunFailed
        expr: max by (who, run) (quorate_action_required{kind="failure"})
        labels: {severity: warning}
        annotations: {summary: "Run {{ $labels.run }} has failed. `quorate runs` says why."}
      - alert: QuorateSiteOutdated
        expr: max by (who) (quorate_action_required{kind="upgrade"})
        for: 1h
        labels: {severity: info}
        annotations: {summary: "The owner of {{ $labels.who }} has to upgrade Quorate."}
