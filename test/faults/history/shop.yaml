apiVersion: v1
kind: ConfigMap
metadata: {name: scripts}
data:
  checkout: |
    #!/bin/sh
    echo 'checkout failed: <img src=x onerror=alert(1)> payment gateway timed out' >&2
    printf 'HTTP/1.0 500 Internal Server Error\r\nContent-Length: 0\r\n\r\n'
  # Leaks 1 MiB a second once /tmp/leak exists.
  worker.awk: |
    BEGIN {
      while (system("test -e /tmp/leak")) system("sleep 1")
      for (block = "x"; length(block) < 1048576; ) block = block block
      for (size = 1; ; size++) {
        cache[size] = block size
        print "cache size " size " MiB"
        system("sleep 1")
      }
    }
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      nodeSelector: {kubernetes.io/hostname: host2}
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: power/busybox:1
          env: [{name: RELEASE, value: good}]
          command:
            - sh
            - -c
            - |
              [ $RELEASE = good ] || { echo 'fatal: column "price" does not exist'; exit 3; }
              echo hello >/www/index.html
              exec httpd -f -p 8080 -h /www
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {port: 8080}, periodSeconds: 2, timeoutSeconds: 10}
          volumeMounts: [{name: scripts, mountPath: /www/cgi-bin}]
      volumes: [{name: scripts, configMap: {name: scripts, defaultMode: 493}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker}
spec:
  selector:
    matchLabels: {app: worker}
  template:
    metadata:
      labels: {app: worker}
    spec:
      nodeSelector: {kubernetes.io/hostname: host1}
      terminationGracePeriodSeconds: 1
      containers:
        - name: worker
          image: power/busybox:1
          command: [awk, -f, /scripts/worker.awk]
          resources:
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: scripts, mountPath: /scripts}
            - {name: data, mountPath: /data}
      volumes:
        - {name: scripts, configMap: {name: scripts}}
        - {name: data, persistentVolumeClaim: {claimName: data}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}
