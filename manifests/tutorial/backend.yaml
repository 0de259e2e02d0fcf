# A systemd unit that answers HTTP requests on a machine labeled disk=ssd, and a Service for it.
# Each connection gets its own process and 10 seconds, so a slow client delays no other.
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
    DynamicUser=yes
    ExecStart=/usr/bin/perl -MIO::Socket::INET -e '\
      $$SIG{CHLD} = "IGNORE"; \
      my $$server = IO::Socket::INET->new(LocalAddr => "127.0.0.1:8081", Listen => 128, ReuseAddr => 1) \
        or die "port 8081: $$!"; \
      while (my $$client = $$server->accept) { \
        if (fork // 1) { close $$client; next } \
        close $$server; \
        alarm 10; \
        while (<$$client>) { last unless /\\S/ } \
        print $$client "HTTP/1.0 200 OK\\r\\nContent-Type: text/plain\\r\\n\\r\\nhello from %H\\n"; \
        exit; \
      }'
    Restart=always
---
apiVersion: v1
kind: Service
metadata: {name: backend}
spec:
  selector: {app: backend}
  ports: [{port: 80, targetPort: http}]
