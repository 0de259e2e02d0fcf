# Socket activation: systemd listens on port 9090 and starts the service on the first connection.
apiVersion: flotilla.dev/v1
kind: Unit
metadata:
  name: greeter.service
spec:
  desiredState: loaded
  content: |
    [Unit]
    Description=Greets each client

    [Service]
    ExecStart=/usr/bin/perl -MIO::Socket::INET -e '\
      $$SIG{PIPE} = "IGNORE"; \
      my $$server = IO::Socket::INET->new_from_fd(3, "+<") or die "no socket was passed"; \
      while (my $$client = $$server->accept) { print $$client "hello\\n"; close $$client }'
---
apiVersion: flotilla.dev/v1
kind: Unit
metadata:
  name: greeter.socket
spec:
  content: |
    [Unit]
    Description=Port 9090

    [Socket]
    ListenStream=9090

    [X-Fleet]
    MachineOf=greeter.service
