name: Bug
description: tidegate does something wrong, or its advice does not work as printed.
labels: [bug]
body:
  - type: markdown
    attributes:
      value: |
        This report is public. Leave out passwords, tokens, the address that `tidegate console` prints, and real events.
        If events are missing, stop `tidegate maintain` and any other job that deletes outbox rows. A repair needs those rows.
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Give the commands, their output and their exit codes. Mention a recent upgrade, failover or restore.
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: The output of `tidegate version`, the versions of PostgreSQL and nats-server, and any provider or pooler.
    validations:
      required: true
  - type: dropdown
    id: source
    attributes:
      label: How does tidegate read the database?
      options: [Replication slot, Polling]
  - type: textarea
    id: state
    attributes:
      label: Status and log
      description: The output of `tidegate status` and `tidegate doctor`, and the log around the problem. Logs contain ids, keys of rows and subjects.
      render: text
  - type: textarea
    id: configuration
    attributes:
      label: Configuration
      description: The relevant part of `tidegate config show`. It masks secrets, but not the names of hosts, users and tables.
      render: text
