# The pod network. Each machine leases a /24 from it.
apiVersion: flotilla.dev/v1
kind: Subnet
metadata: {name: flannel}
spec:
  cidr: 10.210.0.0/16
