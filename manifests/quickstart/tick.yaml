# A timer and its service. The service is only loaded, because the timer starts it. MachineOf keeps both on one machine.
apiVersion: flotilla.dev/v1
kind: Unit
metadata:
  name: tick.service
spec:
  desiredState: loaded
  content: |
    [Unit]
    Description=Task that runs every five seconds

    [Service]
    Type=oneshot
    ExecStart=/bin/date
---
apiVersion: flotilla.dev/v1
kind: Unit
metadata:
  name: tick.timer
spec:
  content: |
    [Unit]
    Description=Every five seconds

    [Timer]
    OnActiveSec=1s
    OnUnitActiveSec=5s
    AccuracySec=100ms

    [X-Fleet]
    MachineOf=tick.service
