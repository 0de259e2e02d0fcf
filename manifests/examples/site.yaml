# A web page that every machine serves on port 80, from any machine whose web server is running.
#   curl http://MACHINE/
# In a unit file, write $ as $$, % as %% and \ as \\.
apiVersion: flotilla.dev/v1
kind: Unit
metadata: {name: site.service}
spec:
  template:
    labels: {app: site}
  ports: [{port: 8082}]
  content: |
    [Service]
    DynamicUser=yes
    ExecStart=/usr/bin/perl -MIO::Socket::INET -e '\
      $$SIG{PIPE} = "IGNORE"; \
      my $$server = IO::Socket::INET->new(LocalPort => 8082, Listen => 64, ReuseAddr => 1) or die "port 8082: $$!"; \
      while (my $$client = $$server->accept) { \
        while (<$$client>) { last if /^\\r?$$/ } \
        print $$client "HTTP/1.0 200 OK\\r\\nContent-Type: text/plain\\r\\n\\r\\nhello from %H\\n"; \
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
