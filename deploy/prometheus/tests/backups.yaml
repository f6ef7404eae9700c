# Backups, their tests and their targets.
rule_files:
  - ../rules/recording.yaml
  - ../rules/alerts.yaml
evaluation_interval: 15s
tests:
  - name: "a failed test of a restore is reported until one succeeds"
    interval: 1m
    input_series:
      - series: 'blixard_backup_failed{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_vm_id="018f",blixard_vm_name="db",blixard_backup_target="offsite",blixard_backup_job_kind="test"}'
        values: 1x10 0x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardBackupFailed",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardBackupFailed",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardBackupFailed",alertstate="firing",severity="warning",job="c/blixard",blixard_project_name="shop",blixard_vm_id="018f",blixard_vm_name="db",blixard_backup_target="offsite",blixard_backup_job_kind="test"}'
            value: 1
      - expr: ALERTS{alertname="BlixardBackupFailed",alertstate="firing"}
        eval_time: 12m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardBackupFailed
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: "c/blixard", blixard_project_name: "shop", blixard_vm_id: "018f", blixard_vm_name: "db", blixard_backup_target: "offsite", blixard_backup_job_kind: "test", severity: warning }
            exp_annotations:
              summary: The last test job of VM db in backup target offsite of project shop has failed
              description: "Until a job of this kind succeeds, you cannot rely on the newest data being restorable, or the target fills up."
              run: blixard backup job list --project shop
              runbook_url: docs/how-to/alerts.md#blixardbackupfailed

  - name: "a failed job that is repeated at once causes no alert"
    interval: 1m
    input_series:
      - series: 'blixard_backup_failed{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_vm_id="018f",blixard_vm_name="db",blixard_backup_target="offsite",blixard_backup_job_kind="test"}'
        values: 1x3 0x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardBackupFailed",alertstate="firing"}
        eval_time: 6m
        exp_samples: []

  - name: "a backup that is more than six hours late is reported until it exists"
    interval: 1m
    input_series:
      - series: 'blixard_backup_overdue_seconds{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_vm_id="018f",blixard_vm_name="db",blixard_backup_policy="nightly"}'
        values: 21660+60x10 0x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardBackupOverdue",alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardBackupOverdue",alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardBackupOverdue",alertstate="firing",severity="warning",job="c/blixard",blixard_project_name="shop",blixard_vm_id="018f",blixard_vm_name="db",blixard_backup_policy="nightly"}'
            value: 1
      - expr: ALERTS{alertname="BlixardBackupOverdue",alertstate="firing"}
        eval_time: 12m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardBackupOverdue
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: "c/blixard", blixard_project_name: "shop", blixard_vm_id: "018f", blixard_vm_name: "db", blixard_backup_policy: "nightly", severity: warning }
            exp_annotations:
              summary: The backup of VM db of project shop by policy nightly is overdue
              description: "What the VM has written since its last backup is not protected."
              run: blixard backup job list db --project shop
              runbook_url: docs/how-to/alerts.md#blixardbackupoverdue

  - name: "a backup that takes almost six hours causes no alert"
    interval: 1m
    input_series:
      - series: 'blixard_backup_overdue_seconds{instance="n1",job="c/blixard",blixard_project_name="shop",blixard_vm_id="018f",blixard_vm_name="db",blixard_backup_policy="nightly"}'
        values: 21000+60x9 0x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardBackupOverdue",alertstate="firing"}
        eval_time: 9m
        exp_samples: []

  - name: "a target that cannot be read is reported until it works again"
    interval: 1m
    input_series:
      - series: 'blixard_backup_target_up{instance="n1",job="c/blixard",blixard_project_name="default",blixard_backup_target="offsite"}'
        values: 0x20 1x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardBackupTargetUnreachable",alertstate="firing"}
        eval_time: 14m
        exp_samples: []
      - expr: ALERTS{alertname="BlixardBackupTargetUnreachable",alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - labels: 'ALERTS{alertname="BlixardBackupTargetUnreachable",alertstate="firing",severity="warning",job="c/blixard",blixard_project_name="default",blixard_backup_target="offsite"}'
            value: 1
      - expr: ALERTS{alertname="BlixardBackupTargetUnreachable",alertstate="firing"}
        eval_time: 22m
        exp_samples: []
    alert_rule_test:
      - alertname: BlixardBackupTargetUnreachable
        eval_time: 16m
        exp_alerts:
          - exp_labels: { job: "c/blixard", blixard_project_name: "default", blixard_backup_target: "offsite", severity: warning }
            exp_annotations:
              summary: Backup target offsite cannot be read
              description: "Backups to it fail, and nothing can be restored from it."
              run: blixard backup target get offsite
              runbook_url: docs/how-to/alerts.md#blixardbackuptargetunreachable

  - name: "a short outage of a target causes no alert"
    interval: 1m
    input_series:
      - series: 'blixard_backup_target_up{instance="n1",job="c/blixard",blixard_project_name="default",blixard_backup_target="offsite"}'
        values: 0x13 1x10
    promql_expr_test:
      - expr: ALERTS{alertname="BlixardBackupTargetUnreachable",alertstate="firing"}
        eval_time: 16m
        exp_samples: []
