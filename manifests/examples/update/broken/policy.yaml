# Release 3.0 boots, but one of its units fails. The first machine falls back to the previous release, and the rollout halts.
apiVersion: flotilla.dev/v1
kind: UpdatePolicy
metadata:
  name: example
spec:
  release:
    version: "3.0"
    url: http://up.flotilla.internal:8484/3.0.raucb
  soak: 5s
  bootTries: 2
  healthGates:
  - noFailedUnits: true
    timeout: 10s
