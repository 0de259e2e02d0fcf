# Runs once and then stays "active (exited)", like a database migration.
apiVersion: flotilla.dev/v1
kind: Unit
metadata:
  name: once.service
spec:
  content: |
    [Unit]
    Description=One-time task

    [Service]
    Type=oneshot
    RemainAfterExit=yes
    ExecStart=/bin/echo done once
