blank_issues_enabled: true # SECURITY.md may ask for an issue without details
contact_links:
  - name: Recovery
    url: https://github.com/tidegate-cdc/tidegate/blob/main/docs/recovery.md
    about: What to do now about a lost slot, a failover or a restore.
  - name: Security policy
    url: https://github.com/tidegate-cdc/tidegate/blob/main/SECURITY.md
    about: Report a vulnerability in private, not in an issue.
