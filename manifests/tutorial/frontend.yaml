# Two Pods that call the backend through its Service.
apiVersion: apps/v1
kind: Deployment
metadata: {name: frontend}
spec:
  replicas: 2
  selector: {matchLabels: {app: frontend}}
  template:
    metadata:
      labels: {app: frontend}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: client
        image: busybox:1.37
        command: [sh, -c, 'while true; do timeout 2 wget -qO- http://backend; sleep 2; done']
