# Reboots one machine at a time, after draining it. Add spec.windows to restrict when.
apiVersion: flotilla.dev/v1
kind: UpdatePolicy
metadata: {name: default}
spec:
  maxUnavailable: 1
  soak: 5s
