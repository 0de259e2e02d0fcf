# A web server on every machine, announced as an etcd v2 key while it runs, and a proxy that discovers them from those keys.
# On a fleet from "flotilla machine init", it needs "flotilla legacy-clients allow".
#   etcdctl ls /services/hello          (ETCDCTL_API=2, on a machine)
#   curl http://MACHINE:8000            (the machine of proxy.service: kubectl get unit proxy.service)
# In a unit file, write $ as $$, % as %% and \ as \\.
apiVersion: flotilla.dev/v1
kind: Unit
metadata: {name: hello.service}
spec:
  template:
    annotations: {flotilla.dev/announce: hello}
  ports: [{port: 8081}]
  content: |
    [Service]
    DynamicUser=yes
    ExecStart=/usr/bin/perl -MIO::Socket::INET -e '\
      $$SIG{CHLD} = "IGNORE"; \
      my $$server = IO::Socket::INET->new(LocalPort => 8081, Listen => 128, ReuseAddr => 1) \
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

    [X-Fleet]
    Global=true
---
# For each connection, the proxy reads the current backends from the local etcd v2 API and picks one.
# It closes a connection that is idle for 60 seconds.
apiVersion: flotilla.dev/v1
kind: Unit
metadata: {name: proxy.service}
spec:
  content: |
    [Service]
    DynamicUser=yes
    Environment=ETCD=127.0.0.1:4001 PORT=8000
    ExecStart=/usr/bin/perl -MIO::Socket::INET -MIO::Select -e '\
      my $$listener = IO::Socket::INET->new(LocalPort => $$ENV{PORT}, Listen => 64, ReuseAddr => 1) or die "port: $$!"; \
      $$SIG{CHLD} = "IGNORE"; \
      while (my $$client = $$listener->accept) { \
        if (fork // 1) { close $$client; next } \
        close $$listener; \
        my $$etcd = IO::Socket::INET->new($$ENV{ETCD}) or die "$$ENV{ETCD}: $$!"; \
        print $$etcd "GET /v2/keys/services/hello HTTP/1.0\\r\\nHost: etcd\\r\\n\\r\\n"; \
        my @ready = join("", <$$etcd>) =~ /"value":"([^"]+)"/g or die "no backend is ready"; \
        my $$server = IO::Socket::INET->new($$ready[rand @ready]) or die "no connection: $$!"; \
        my ($$both, $$bytes) = IO::Select->new($$client, $$server); \
        while (my @readable = $$both->can_read(60)) { \
          for my $$from (@readable) { \
            my $$to = $$from == $$client ? $$server : $$client; \
            if (sysread $$from, $$bytes, 65536) { print $$to $$bytes } \
            else { $$both->remove($$from); shutdown $$to, 1 } \
          } \
        } \
        exit; \
      }'
    Restart=always
