# A small web server that systemd restarts whenever it exits. In a unit file, write $ as $$ and \ as \\.
#   kubectl get unit web.service -o wide
#   flotilla journal web.service -f
apiVersion: flotilla.dev/v1
kind: Unit
metadata:
  name: web.service
  labels: {app: web}
spec:
  content: |
    [Unit]
    Description=A small web server on port 8080

    [Service]
    ExecStart=/usr/bin/perl -MIO::Socket::INET -e '\
      $$| = 1; \
      my $$server = IO::Socket::INET->new(LocalPort => 8080, Listen => 64, ReuseAddr => 1) or die "port 8080: $$!"; \
      print "listening on port 8080\\n"; \
      while (my $$client = $$server->accept) { \
        print "request: ", scalar <$$client>; \
        print $$client "HTTP/1.0 200 OK\\r\\nContent-Type: text/plain\\r\\n\\r\\nhello from the fleet\\n"; \
        close $$client; \
      }'
    Restart=always
    RestartSec=200ms
