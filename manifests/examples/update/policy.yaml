# Updates the machines of `flotilla up` to release 2.0, one at a time. To watch: kubectl get machines -w
apiVersion: flotilla.dev/v1
kind: UpdatePolicy
metadata:
  name: example
spec:
  release:
    version: "2.0"
    url: http://up.flotilla.internal:8484/2.0.raucb
  soak: 5s
