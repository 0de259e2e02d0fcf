# A web page that every machine serves on port 80, from any machine whose web server is ready.
#   curl http://MACHINE/
# The server listens on 127.0.0.1, so other hosts reach it only through the Service and the Ingress.
# Each connection gets its own process and 10 seconds, so a slow client delays no other.
# In a unit file, write $ as $$, % as %% and \ as \\.
apiVersion: flotilla.dev/v1
kind: Unit
metadata: {name: site.service}
spec:
  template:
    labels: {app: site}
  ports: [{port: 8082}]
  resources:
    requests: {cpu: 10m, memory: 16Mi}
  readinessProbe:
    httpGet: {path: /, port: 8082}
    periodSeconds: 2
    timeoutSeconds: 5
  content: |
    [Service]
    DynamicUser=yes
    MemoryMax=128M
    ExecStart=/usr/bin/perl -MIO::Socket::INET -e '\
      $$SIG{CHLD} = "IGNORE"; \
      my $$server = IO::Socket::INET->new(LocalAddr => "127.0.0.1:8082", Listen => 128, ReuseAddr => 1) \
        or die "port 8082: $$!"; \
      while (my $$client = $$server->accept) { \
        if (fork // 1) { close $$client; next } \
        close $$server; \
        alarm 10; \
        while (<$$client>) { last unless /\\S/ } \
        print $$client "HTTP/1.0 200 OK\\r\\nContent-Type: text/plain\\r\\n\\r\\nhello from %H\\n"; \
        exit; \
      }'
    Restart=always

    [X-Fleet]
    Global=true
---
apiVersion: v1
kind: Service
metadata: {name: site}
spec:
  selector: {app: site}
  ports: [{port: 80, targetPort: 8082}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: site}
spec:
  defaultBackend:
    service: {name: site, port: {number: 80}}
