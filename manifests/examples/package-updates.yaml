# Machines reboot for their package updates at night, one at a time.
#   flotilla update status
# The machines must install the package updates themselves: flotilla machine auto-updates
apiVersion: flotilla.dev/v1
kind: UpdatePolicy
metadata: {name: default}
spec:
  maxUnavailable: 1
  windows:
  - {start: "02:00", length: 3h, timezone: Europe/Berlin}
