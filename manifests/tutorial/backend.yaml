# A systemd unit that answers HTTP requests on a machine labeled disk=ssd, and a Service for it.
apiVersion: flotilla.dev/v1
kind: Unit
metadata:
  name: backend.service
  labels: {app: backend}
spec:
  placement:
    machineSelector: {matchLabels: {disk: ssd}}
  ports: [{name: http, port: 8081}]
  readinessProbe:
    tcpSocket: {port: 8081}
    periodSeconds: 1
  content: |
    [Service]
    ExecStart=/usr/bin/perl -MIO::Socket::INET -e '\
      $$SIG{PIPE} = "IGNORE"; \
      my $$server = IO::Socket::INET->new(LocalPort => 8081, Listen => 64, ReuseAddr => 1) or die $$!; \
      while (my $$client = $$server->accept) { \
        while (<$$client>) { last unless /\\S/ } \
        print $$client "HTTP/1.0 200 OK\\r\\n\\r\\nhello from %H\\n"; \
      }'
    Restart=always
---
apiVersion: v1
kind: Service
metadata: {name: backend}
spec:
  selector: {app: backend}
  ports: [{port: 80, targetPort: http}]
