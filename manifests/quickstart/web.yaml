# A small web server that systemd restarts whenever it exits. In a unit file, write $ as $$ and \ as \\.
# Each connection gets its own process and 10 seconds, so a slow client delays no other.
# It logs its URL. The isolated machines of "flotilla up" have their address in /etc/environment.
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
    EnvironmentFile=-/etc/environment
    ExecStart=/usr/bin/perl -MIO::Socket::INET -e '\
      $$SIG{CHLD} = "IGNORE"; \
      my $$server = IO::Socket::INET->new(LocalPort => 8080, Listen => 128, ReuseAddr => 1) \
        or die "port 8080: $$!"; \
      $$| = 1; \
      my $$address = $$ENV{COREOS_PUBLIC_IPV4} || "127.0.0.1"; \
      print "listening on http://$$address:8080/\\n"; \
      while (my $$client = $$server->accept) { \
        if (fork // 1) { close $$client; next } \
        close $$server; \
        alarm 10; \
        my $$request = <$$client> // exit; \
        print "request: $$request"; \
        while (<$$client>) { last unless /\\S/ } \
        print $$client "HTTP/1.0 200 OK\\r\\nContent-Type: text/plain\\r\\n\\r\\nhello from the fleet\\n"; \
        exit; \
      }'
    Restart=always
    RestartSec=200ms
