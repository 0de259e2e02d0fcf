# The permissions of the example controller. Writing Units is root on every machine.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: ping-controller}
rules:
  - apiGroups: [flotilla.dev]
    resources: [machines]
    verbs: [list, watch]
  - apiGroups: [flotilla.dev]
    resources: [units]
    verbs: [list, watch, create, update, delete]
